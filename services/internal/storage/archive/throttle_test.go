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

func TestOnlyLongSlicesPauseAndOnlyWhileTheLogGrows(t *testing.T) {
	for name, c := range map[string]struct {
		entries int
		growth  int64
		pauses  int
	}{
		"a short slice":     {spreadFrom - 1, 1, 0},
		"a long slice":      {spreadFrom + 2*spreadStep, 1, 3},
		"no appends":        {spreadFrom + 2*spreadStep, 0, 0},
		"a very long slice": {1000 * spreadStep, 1, mostSpreadPauses},
	} {
		entries := func(yield func(entry.Entry, error) bool) {
			for i := 0; i < c.entries && yield(entry.Entry{}, nil); i++ {
			}
		}
		var logged int64
		var read, pauses int
		for range spread(entries, func() int64 { return logged }, func() { pauses++ }) {
			logged += c.growth
			read++
		}
		if read != c.entries || pauses != c.pauses {
			t.Errorf("%s: %d entries and %d pauses, want %d and %d", name, read, pauses, c.entries, c.pauses)
		}
	}
}

func TestASliceDoesNotPauseWhileSomethingWaitsForIt(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*round)
		pause  time.Duration
	}{
		"nothing waits":         {func(*round) {}, spreadPause},
		"a client":              {func(r *round) { r.awaited = true }, 0},
		"another shard":         {func(r *round) { r.a.shared.blocked.Store(true) }, 0},
		"a log that fills":      {func(r *round) { r.a.gate.level.Store(int32(logHigh)) }, 0},
		"the slot of an upload": {func(r *round) { r.shared = false }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRound(&newWorld(t).shard().tracker)
			r.shared = true
			r.newTask(laneSlice, nil)
			c.change(r)
			began := time.Now()
			r.pauseSlice(t.Context())
			if took := time.Since(began); took != c.pause {
				t.Errorf("%s: the slice paused for %v, want %v", name, took, c.pause)
			}
		})
	}
}
