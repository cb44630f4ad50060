package archive

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// inSharingWorld is inWorld with packs turned on.
func inSharingWorld(t *testing.T, test func(*testing.T, *world)) {
	inWorld(t, func(t *testing.T, w *world) {
		w.opts.SharedBelow = testConfig.SegmentBytes / 2
		test(t, w)
	})
}

func booked(shards []*fakeShard) (n int) {
	for _, s := range shards {
		if s.tracker.Busy() {
			n++
		}
	}
	return n
}

func TestSmallTailsAreDueAtTheNextMultipleOfTheirAge(t *testing.T) {
	inSharingWorld(t, func(t *testing.T, w *world) {
		large := w.shard()
		for range 2 * maxExamined { // One pass of the work list does not reach them all.
			w.shard().write(1)
			time.Sleep(testConfig.SegmentAge / 4 / maxExamined)
		}
		large.write(testConfig.SegmentBytes / 2)
		small := w.shards[1:]
		if w.pass(); booked(w.shards) != 0 {
			t.Fatalf("%d rounds before the segment age, want 0", booked(w.shards))
		}
		time.Sleep(testConfig.SegmentAge/2 + time.Second)
		if w.pass(); booked(small) != len(small) || large.tracker.Busy() {
			t.Errorf("%d rounds of small tails, and of the large one: %t, want %d and false", booked(small), large.tracker.Busy(), len(small))
		}
	})
}

func TestABacklogOfPacksGivesSmallTailsTheirOwnSegments(t *testing.T) {
	inSharingWorld(t, func(t *testing.T, w *world) {
		w.opts.Backlogged = func() bool { return true }
		s := w.shard()
		s.append(1, replica.Archive)
		s.commit()
		w.pass()
		if lane := s.tracker.snapshot().round.task.lane; lane != laneSmall {
			t.Errorf("the round runs in lane %d, want %d", lane, laneSmall)
		}
	})
}

// Rows: S3
func TestS3_UnconfirmedMarksAreBounded(t *testing.T) {
	inSharingWorld(t, func(t *testing.T, w *world) {
		const state = 3 << 20 // Three such marks fit the routine share of a log of 1 GiB.
		for range 10 {
			s := w.shard()
			s.replica.StateBytes = state
			s.write(1)
		}
		time.Sleep(testConfig.SegmentAge)
		if w.pass(); booked(w.shards) != 3 {
			t.Fatalf("%d rounds, want 3", booked(w.shards))
		}
		first := w.shards[0]
		first.replica.Marks = 1
		first.endRound(&packError{errRefused})
		if w.pass(); booked(w.shards) != 2 {
			t.Errorf("%d rounds while a mark is left of a failed pack, want 2", booked(w.shards))
		}
		last := w.shards[9]
		last.append(1, replica.Archive)
		last.commit()
		if w.pass(); !last.tracker.Busy() {
			t.Error("a tail that a client waits for was not admitted ahead of the others")
		}
		time.Sleep(minRetryDelay)
		if w.pass(); !first.tracker.Busy() {
			t.Error("the unconfirmed mark was not admitted again")
		}
		for _, s := range w.shards[:3] {
			s.tracker.End()
		}
		w.pass() // The rounds end.
		if w.pass(); booked(w.shards[3:5]) != 2 || booked(w.shards) != 3 {
			t.Errorf("%d rounds after three have ended, want the next two in line and the awaited one", booked(w.shards))
		}
	})
}

func TestPressureSelectsOnlyTailsLargerThanTheirState(t *testing.T) {
	inSharingWorld(t, func(_ *testing.T, w *world) {
		mostlyState, mostlyRecords := w.shard(), w.shard()
		mostlyState.replica.StateBytes = 100 << 10
		mostlyState.write(190 << 10)
		mostlyRecords.write(10 << 10)
		w.log.pressure = true
		time.Sleep(shortScanEvery)
		w.pass()
		mostlyState.wantRounds("the tail that is mostly its last mark", 0)
		mostlyRecords.wantRounds("the tail of records", 1)
	})
}

func TestRecentSmallTailsWaitUntilSpaceIsCritical(t *testing.T) {
	for name, worsen := range map[string]func(*fakeLog){
		"five eighths are live": func(l *fakeLog) { l.status.Live = 5 << 27 },
		"no space is left":      func(l *fakeLog) { l.taken = 1 << 30 },
	} {
		t.Run(name, func(t *testing.T) {
			inSharingWorld(t, func(_ *testing.T, w *world) {
				old, recent := w.shard(), w.shard()
				old.write(10 << 10)
				recent.write(10 << 10)
				w.log.pressure, w.log.recent = true, map[wal.ShardNumber]bool{recent.number: true}
				time.Sleep(shortScanEvery)
				w.pass()
				old.wantRounds("the old tail under pressure", 1)
				recent.wantRounds("the recent tail under pressure", 0)
				worsen(w.log)
				time.Sleep(shortScanEvery)
				w.pass()
				recent.wantRounds("the recent tail", 1)
			})
		})
	}
}

func TestOldestTails(t *testing.T) {
	led := []smallTail{{bytes: 10}, {bytes: 10}, {bytes: 10}, {bytes: 10}, {bytes: 60}}
	for _, c := range []struct {
		name       string
		all, share int64
		want       int
	}{
		{"below the share", 100, 101, 0},
		{"at the share", 100, 100, 3},
		{"a third of the tails are led here", 300, 300, 3},
		{"far beyond the share", 100, 10, 5},
	} {
		if got := len(oldestTails(led, c.all, c.share)); got != c.want {
			t.Errorf("%s: %d tails, want %d", c.name, got, c.want)
		}
	}
}

func TestWhenAPackIsDue(t *testing.T) {
	const at = moment(time.Minute)
	for _, c := range []struct {
		name     string
		pack     openPack
		previous moment
		more     bool
		want     moment
	}{
		{"nothing more is expected", openPack{first: at, last: at + 1}, 0, false, at},
		{"more is expected", openPack{first: at, last: at + 1}, 0, true, at + 1 + moment(packLinger)},
		{"slices keep coming", openPack{first: at, last: at + moment(maxPackLinger)}, 0, true, at + moment(maxPackLinger)},
		{"a client waits", openPack{first: at, last: at + 1, awaited: true}, 0, true, at},
		{"a client waits just after a pack", openPack{first: at, last: at, awaited: true}, at - 1, true, at - 1 + moment(packInterval)},
	} {
		if got := c.pack.dueAt(c.previous, c.more); got != c.want {
			t.Errorf("%s: due at %v, want %v", c.name, time.Duration(got), time.Duration(c.want))
		}
	}
}
