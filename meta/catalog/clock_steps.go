package catalog

import (
	"context"
	"encoding/json"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// keyClockSteps holds the steps that an unverified clock has made. Like [keyClock] it is only a hint.
const keyClockSteps = "clock-steps"

// ClockStep says how far a wall clock has been ahead of the time that has certainly come.
type ClockStep struct {
	Since meta.Micros   `json:"since"` // The certain time from which on it holds.
	Ahead time.Duration `json:"ahead"` // The clock has been ahead by at least this much.
	Size  time.Duration `json:"size"`  // How much of that this step has added.
}

type clockSteps struct {
	Reached meta.Micros `json:"reached"`
	Steps   []ClockStep `json:"steps"`
}

// NoteSteps is [Clock.NoteVerified] for a broker whose wall clock is ahead of that time.
func (x Clock) NoteSteps(ctx context.Context, reached meta.Micros, steps []ClockStep) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{
		{Key: keyClock, Value: encodeNumber(uint64(reached))},
		{Key: keyClockSteps, Value: encode(clockSteps{reached, steps})},
	}})
	return err
}

// Steps returns the steps that were noted together with a verified time. There are none if that time was noted alone.
func (x Clock) Steps(ctx context.Context, reached meta.Micros) ([]ClockStep, error) {
	kv, _, _, err := x.c.kv.Get(ctx, keyClockSteps)
	if err != nil {
		return nil, err
	}
	var stored clockSteps
	readable := json.Unmarshal(kv.Value, &stored) == nil
	if !readable || stored.Reached != reached {
		return nil, nil
	}
	return stored.Steps, nil
}
