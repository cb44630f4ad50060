package archive

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
)

var errRefused = errors.New("the bucket refuses the request")

func TestWhenAShardIsDue(t *testing.T) {
	full := testConfig.SegmentBytes
	retention := catalog.StreamConfig{RetentionAge: time.Hour}
	for _, c := range []struct {
		name   string
		setup  func(w *world, s *fakeShard)
		rounds int32
	}{
		{"nothing to archive", func(*world, *fakeShard) { time.Sleep(time.Hour) }, 0},
		{"a small and young tail", func(_ *world, s *fakeShard) { s.write(full - 1); time.Sleep(testConfig.SegmentAge - 1) }, 0},
		{"an old tail", func(_ *world, s *fakeShard) { s.write(1); time.Sleep(testConfig.SegmentAge) }, 1},
		{"a full segment", func(_ *world, s *fakeShard) { s.write(full) }, 1},
		{"a full segment that is not committed", func(_ *world, s *fakeShard) { s.append(full, 0) }, 0},
		{"a client waits", func(_ *world, s *fakeShard) { s.append(1, replica.Archive); s.commit() }, 1},
		{"a client waits for an uncommitted batch", func(_ *world, s *fakeShard) { s.write(1); s.append(1, replica.Archive) }, 0},
		{"the log is under pressure", func(w *world, s *fakeShard) { s.write(1); w.log.pressure = true }, 1},
		{"a mark without a manifest", func(_ *world, s *fakeShard) { s.write(1); s.replica.Marks = 1 }, 1},
		{"no leader", func(_ *world, s *fakeShard) { s.write(full); s.replica.Serving = false }, 1},
		{"another leader", func(_ *world, s *fakeShard) { s.write(full); s.replica.Serving, s.replica.Following = false, true }, 0},
		{"a stopped replica", func(_ *world, s *fakeShard) { s.write(full); s.replica.Role = replica.Stopped }, 0},
		{"an ended shard", func(_ *world, s *fakeShard) { s.write(full); s.tracker.End() }, 0},
		{"a new retention", func(_ *world, s *fakeShard) { s.tracker.Configured(testConfig, retention) }, 1},
		{"the same retention", func(_ *world, s *fakeShard) { s.tracker.Configured(retention, retention) }, 0},
		{"idle for long enough", func(w *world, s *fakeShard) { s.idle = true; time.Sleep(time.Hour); w.Tick() }, 1},
		{"idle for less", func(w *world, s *fakeShard) { s.idle = true; time.Sleep(time.Hour - 1); w.Tick() }, 0},
		{"in use", func(w *world, _ *fakeShard) { time.Sleep(time.Hour); w.Tick() }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				s := w.shard()
				c.setup(w, s)
				w.pass()
				s.wantRounds("after one pass", c.rounds)
				w.pass()
				s.wantRounds("after two passes", c.rounds)
			})
		})
	}
}

func TestPressureSealsTheLargestTailsFirst(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		small, medium, large := w.shard(), w.shard(), w.shard()
		small.write(1)
		medium.write(2)
		large.write(3)
		w.log.pressure = true
		w.pass()
		large.wantRounds("the largest tail", 1)
		medium.wantRounds("the second tail", 1)
		small.wantRounds("the smallest tail", 0)
	})
}

func TestLargeTailsAreSealedOneAtATimeBeforeThereIsPressure(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		small, second, first, followed := w.shard(), w.shard(), w.shard(), w.shard()
		for i, s := range w.shards {
			s.segment = 4 * staggerTail
			s.write(staggerTail - 1 + int64(i))
		}
		followed.replica.Serving, followed.replica.Following = false, true
		w.log.status.Limit = 1 << 30
		w.log.status.Live = w.log.status.Limit / staggerShare
		if w.pass(); booked(w.shards) != 0 {
			t.Fatalf("%d rounds at a sixth of the log, want 0", booked(w.shards))
		}
		w.log.status.Live++
		w.pass()
		w.pass()
		first.wantRounds("the largest tail that is led here", 1)
		second.wantRounds("the next tail during that round", 0)
		first.endRound(errRefused)
		w.pass()
		second.wantRounds("the next tail after that round has failed", 1)
		second.endRound(errRefused)
		w.pass()
		small.wantRounds("the small tail", 0)
	})
}

func TestTheCommitOfAnAwaitedBatchWakesTheScheduler(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.shard()
		s.write(1)
		if s.append(1, replica.Archive); w.woken() {
			t.Error("the scheduler was woken before the awaited batch was committed")
		}
		if s.commit(); !w.woken() {
			t.Error("the commit of the awaited batch did not wake the scheduler")
		}
	})
}

func TestAFailedRoundIsRetriedAfterAGrowingDelay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.shard()
		s.write(testConfig.SegmentBytes)
		w.pass()
		for failures := 1; failures <= 10; failures++ {
			s.endRound(errRefused)
			if err := s.tracker.state().Err; errors.Is(err, errRefused) != (failures > 1) {
				t.Errorf("error after %d failures = %v, want one from the second failure on", failures, err)
			}
			delay := retryDelay(failures)
			time.Sleep(delay * 3 / 4)
			w.pass()
			s.wantRounds("before the delay has passed", int32(failures))
			time.Sleep(delay / 4)
			w.pass()
			s.wantRounds("after the delay", int32(failures+1))
		}
	})
}

func TestAShardLeavesTheWorkListWhenAnotherBrokerLeads(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.shard()
		s.write(testConfig.SegmentBytes)
		w.pass()
		s.endRound(&meta.NotLeader{Leader: "b"})
		w.pass()
		if n := len(w.work.all()); n != 0 {
			t.Errorf("the work list has %d shards, want 0", n)
		}
	})
}

func TestEndCancelsTheRoundAndWakesThePurge(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.shard()
		uploading := func() bool { return w.Uploading(s.ID().Stream, s.ID().Incarnation) }
		s.write(testConfig.SegmentBytes)
		if w.pass(); !uploading() {
			t.Fatal("Uploading = false during a round")
		}
		s.tracker.End()
		synctest.Wait()
		if purges := w.host.purges.Load(); uploading() || purges != 1 {
			t.Errorf("after End: Uploading = %t with %d purges, want false with 1", uploading(), purges)
		}
	})
}

func TestNoRoundBeginsAfterEnd(t *testing.T) {
	t.Run("while the scheduler decides", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			s := w.shard()
			s.write(testConfig.SegmentBytes)
			s.afterRead = s.tracker.End
			if _, due, _ := (scheduler{w.Archiver}).book(&s.tracker, false, 0); due {
				t.Error("a round was booked for a shard that had ended")
			}
		})
	})
	t.Run("while the round is queued", func(t *testing.T) {
		inWorld(t, func(_ *testing.T, w *world) {
			w.pool.lanes[laneSmall].capacity = 1
			first, queued := w.shard(), w.shard()
			first.write(testConfig.SegmentBytes)
			queued.write(testConfig.SegmentBytes)
			w.pass()
			queued.tracker.End()
			first.endRound(errRefused)
			queued.wantRounds("after its turn", 0)
		})
	})
}

func TestAnAppendDuringTheSealStaysDirty(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.shard()
		s.write(testConfig.SegmentBytes)
		w.pass()
		if s.tracker.sealed(s.replica.Last + 1); s.tracker.snapshot().dirty != 0 {
			t.Error("the shard is dirty although its whole log is sealed")
		}
		s.write(1)
		s.afterRead = func() { s.append(1, 0) }
		if s.tracker.sealed(s.replica.Last + 1); s.tracker.snapshot().dirty == 0 {
			t.Error("the shard is clean although a batch follows the sealed range")
		}
	})
}

func TestAnAppendKeepsAShardThatIsBeingDelisted(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		s := w.shard()
		s.write(1)
		s.tracker.leaveToLeader()
		s.afterRead = func() { s.write(1) }
		w.pass()
		w.pass()
		time.Sleep(testConfig.SegmentAge)
		w.pass()
		s.wantRounds("when the batch is old", 1)
	})
}

func TestARepairWaitsForTheRoundAndHoldsBackTheNext(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.shard()
		s.write(testConfig.SegmentBytes)
		w.pass()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := s.tracker.pauseRounds(ctx); !errors.Is(err, meta.ErrUnavailable) {
			t.Fatalf("pausing during a round that hangs: %v, want ErrUnavailable", err)
		}
		s.endRound(errRefused)
		resume, err := s.tracker.pauseRounds(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.tracker.pauseRounds(t.Context()); !errors.Is(err, meta.ErrConflict) {
			t.Errorf("pausing twice: %v, want ErrConflict", err)
		}
		time.Sleep(maxRetryDelay)
		w.pass()
		s.wantRounds("during the pause", 1)
		resume()
		w.pass()
		s.wantRounds("after the pause", 2)
	})
}

func TestNotificationsDoNotAllocate(t *testing.T) {
	w := newWorld(t)
	s := w.shard()
	w.gate.level.Store(int32(logHigh))
	w.gate.measureAt.Store(1)
	if n := testing.AllocsPerRun(100, func() { w.gate.Holds(&s.tracker); s.write(1) }); n != 0 {
		t.Errorf("an append allocates %v times in the gate and the tracker, want 0", n)
	}
}
