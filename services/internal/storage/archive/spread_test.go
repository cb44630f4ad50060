package archive

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

func TestOnlyLongSlicesPauseAndOnlyWhileTheLogGrows(t *testing.T) {
	const long = 1000 * spreadStep
	for name, c := range map[string]struct {
		entries, appends int
		age              time.Duration
		pauses           int
	}{
		"a short slice":       {spreadFrom - 1, long, time.Hour, 0},
		"a longer slice":      {spreadFrom + 2*spreadStep, long, time.Hour, 3},
		"a very long slice":   {long, long, time.Hour, int(maxSpread / spreadPause)},
		"no appends":          {long, 0, time.Hour, 0},
		"a single append":     {long, 1, time.Hour, 1},
		"a short segment age": {long, long, time.Second, 1},
	} {
		entries := func(yield func(entry.Entry, error) bool) {
			for i := 0; i < c.entries && yield(entry.Entry{}, nil); i++ {
			}
		}
		var read, pauses int
		appended := func() int64 { return int64(min(read, c.appends)) }
		for range spread(entries, spreadPauses(c.age), appended, func() { pauses++ }) {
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
		"nothing waits":          {func(*round) {}, spreadPause},
		"a client":               {func(r *round) { r.awaited = true }, 0},
		"another shard's client": {func(r *round) { r.a.shared.noteAwaited(r.a.clock.now()) }, 0},
		"another shard":          {func(r *round) { r.a.shared.blocked.Store(true) }, 0},
		"a log that fills":       {func(r *round) { r.a.gate.level.Store(int32(logHigh)) }, 0},
		"the slot of an upload":  {func(r *round) { r.shared = false }, 0},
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

func TestAPackStaysOpenForASliceThatPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRound(&newWorld(t).shard().tracker)
		r.shared = true
		r.newTask(laneSlice, nil)
		now, open := r.a.clock.now(), &r.a.packer.open
		*open = openPack{members: []*packMember{{}}, first: now, last: now}
		for range spreadPauses(time.Hour) {
			r.pauseSlice(t.Context())
			if now, due := r.a.clock.now(), open.dueAt(0, true); due <= now {
				t.Fatalf("the pack is due after %v, while the slice is still being read", open.first.age(now))
			}
		}
	})
}
