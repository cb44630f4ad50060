package archive

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

func TestAnUploadPausesOnlyWhileItIsFarAheadOfAppends(t *testing.T) {
	e := entry.Entry{Payload: make([]byte, throttleStep/2-entry.HeaderSize)}
	for name, c := range map[string]struct {
		growth int64 // of the log, for each entry that is uploaded
		urgent bool
		pauses time.Duration
	}{
		"a trickle":      {1, false, 10},
		"no appends":     {0, false, 0},
		"a flood":        {throttleStep / 4, false, 0},
		"a client waits": {1, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			entries := func(yield func(entry.Entry, error) bool) {
				for i := 0; i < 20 && yield(e, nil); i++ {
				}
			}
			began, logged := time.Now(), int64(1<<30)
			for range throttle(entries, func() int64 { return logged }, func() bool { return c.urgent }) {
				logged += c.growth
			}
			if took := time.Since(began); took != c.pauses*throttlePause {
				t.Errorf("%s: the upload paused for %v, want %v", name, took, c.pauses*throttlePause)
			}
		})
	}
}

func TestNoUploadPausesWhileAnotherWaitsForASlot(t *testing.T) {
	w := newWorld(t)
	r := newRound(&w.shard().tracker)
	for _, crowded := range []bool{false, true} {
		if w.pool.crowded.Store(crowded); r.urgent() != crowded {
			t.Errorf("urgent = %t, want %t, which is whether another upload waits", !crowded, crowded)
		}
	}
}
