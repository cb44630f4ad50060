package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

func TestAnUploadRestsOnlyWhileItIsFarAheadOfAppends(t *testing.T) {
	e := entry.Entry{Payload: make([]byte, leisureStep/2-entry.HeaderSize)}
	for name, c := range map[string]struct {
		growth int64 // of the log, for each entry that is uploaded
		hurry  bool
		rests  time.Duration
	}{
		"a trickle":      {1, false, 10},
		"no appends":     {0, false, 0},
		"a flood":        {leisureStep / 4, false, 0},
		"somebody waits": {1, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			entries := func(yield func(entry.Entry, error) bool) {
				for i := 0; i < 20 && yield(e, nil); i++ {
				}
			}
			began, logged := time.Now(), int64(1<<30)
			for range leisurely(entries, func() int64 { return logged }, func() bool { return c.hurry }) {
				logged += c.growth
			}
			if took := time.Since(began); took != c.rests*leisureRest {
				t.Errorf("%s: took %v", name, took)
			}
		})
	}
}

func TestNoUploadRestsWhileAnotherWaitsForItsArchiver(t *testing.T) {
	s := &shard{b: new(Broker)}
	for _, crowded := range []bool{false, true} {
		if s.b.crowded.Store(crowded); s.hurried() != crowded {
			t.Errorf("another waits: %v; hurried: %v", crowded, !crowded)
		}
	}
}
