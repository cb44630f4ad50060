package upkeep

import (
	"context"
	"log/slog"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// tidyEvery is how often the bucket is searched for incomplete uploads of a killed process.
const tidyEvery = 24 * time.Hour

// Housekeeper removes deleted snapshots, wakes hibernating shards whose records have expired,
// and aborts incomplete uploads. Work that fails is found again in the next round.
type Housekeeper struct {
	opts HousekeeperOptions
	wake chan struct{}
}

// HousekeeperOptions configure a [Housekeeper]. All fields are required.
type HousekeeperOptions struct {
	Interval       time.Duration
	CleanSnapshots func(context.Context) error
	WakeExpired    func(context.Context) error
	Store          *tiering.Store
	Logger         *slog.Logger
}

// NewHousekeeper returns a housekeeper that is not running yet.
func NewHousekeeper(opts HousekeeperOptions) *Housekeeper {
	return &Housekeeper{opts: opts, wake: make(chan struct{}, 1)}
}

// Wake starts a round now.
func (h *Housekeeper) Wake() { job.Notify(h.wake) }

// Run does a round at once and then at every interval, until ctx ends.
func (h *Housekeeper) Run(ctx context.Context) error {
	tick := time.NewTicker(h.opts.Interval)
	defer tick.Stop()
	var tidied time.Time
	h.Wake() // The last stop may have interrupted the removal of a snapshot.
	for {
		select {
		case <-tick.C:
		case <-h.wake:
		case <-ctx.Done():
			return nil
		}
		end := job.Begin(ctx, job.Housekeeping)
		if err := h.opts.CleanSnapshots(ctx); err != nil && ctx.Err() == nil {
			h.opts.Logger.Warn("removing deleted snapshots failed; trying again", "error", err)
		}
		if err := h.opts.WakeExpired(ctx); err != nil && ctx.Err() == nil {
			h.opts.Logger.Warn("looking for hibernating shards with expired records failed; trying again", "error", err)
		}
		if time.Since(tidied) >= tidyEvery {
			tidied = time.Now()
			if _, err := h.opts.Store.Tidy(ctx); err != nil && ctx.Err() == nil {
				h.opts.Logger.Warn("aborting incomplete uploads failed; trying again tomorrow", "error", err)
			}
		}
		end()
	}
}
