package wal

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// watched is a context that counts how often somebody begins to wait with it.
type watched struct {
	context.Context
	waits *atomic.Int64
}

func (c watched) Done() <-chan struct{} {
	c.waits.Add(1)
	return c.Context.Done()
}

// promiseAll reserves until the budget allows no more, and returns the last release. Nothing is given
// back meanwhile: the preparer might remove a file then, and make it again for who waits.
func (r *rig) promiseAll(size int64) (release func()) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour) // of synctest's clock
	defer cancel()
	for {
		more, err := r.log.Reserve(ctx, size)
		if err != nil {
			return release
		}
		release = more
	}
}

// Room for one goes down a line in which every third gives up, the first and the last too.
func TestOnlyTheFirstInLineIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const producers, size = 100, 3000
		r := open(t, testOptions(vfstest.NewMem(1)))
		release := r.promiseAll(size)
		var waits atomic.Int64
		var cancel, granted [producers]func()
		for i := range producers {
			var ctx context.Context
			ctx, cancel[i] = context.WithCancel(t.Context())
			go func() {
				var err error
				if granted[i], err = r.log.Reserve(watched{ctx, &waits}, size); errors.Is(err, context.Canceled) != (i%3 == 0) {
					t.Errorf("producer %d: %v", i, err)
				}
			}()
			synctest.Wait()
		}
		for i := 0; i < producers; i += 3 {
			cancel[i]()
		}
		synctest.Wait()
		for i := range producers {
			if i%3 == 0 {
				continue
			}
			release()
			synctest.Wait()
			if release = granted[i]; release == nil {
				t.Fatalf("producer %d was passed over", i)
			}
		}
		if release(); r.log.TryReserve(size) == nil {
			t.Error("somebody is left in the line")
		}
		if n := waits.Load(); n > 3*producers {
			t.Errorf("%d producers went to sleep %d times", producers, n)
		}
	})
}

func TestFilesAreMadeBeforeASteadyAppenderWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfstest.NewMem(1))
		o.FileSize, o.Budget = fillStep, 16*fillStep
		r := open(t, o)
		synctest.Wait() // the preparer rests, and no file ends that would wake it
		n := r.bind(1)
		for r.log.Status().Used < o.Budget/2 {
			synctest.Wait()
			r.log.mu.Lock()
			left := r.log.unpromised()
			r.log.mu.Unlock()
			if left < o.FileSize/2 {
				t.Fatalf("%d bytes are left and no file is being made: %+v", left, r.log.Status())
			}
			r.add(n, 1, 8000)
		}
	})
}

// The first in line has not been woken yet. A newcomer takes none of its room, but all other.
func TestNobodyJoinsTheLineWhileThereIsRoomForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 3000
		r := open(t, testOptions(vfstest.NewMem(1)))
		r.promiseAll(size)
		go func() { _, _ = r.log.Reserve(t.Context(), size) }()
		synctest.Wait()
		for places, want := range []bool{false, true} {
			r.log.mu.Lock()
			r.log.space.reserved -= alone(size + frameAllowance)
			r.log.mu.Unlock()
			if got := r.log.TryReserve(size) != nil; got != want {
				t.Errorf("one waits and there is room for %d: the newcomer got some: %v", places+1, got)
			}
		}
	})
}

// A file that is a little late takes a little more of the disk, not all at once.
func TestAFileIsAsFarBehindAsRoomWasUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, testOptions(vfstest.NewMem(1)))
		r.must(r.makeFiles())
		synctest.Wait()
		l, s := r.log, &r.log.space
		l.mu.Lock()
		room := s.fresh(s.slack)
		s.reserved += l.unpromised() - room/4
		l.mu.Unlock()
		for _, want := range []int64{-1000, 1000, room} {
			began := time.Now()
			if got := l.pace(room-want, time.Millisecond); got < want-4 || got > want+4 || (time.Since(began) > 0) != (want < 0) {
				t.Errorf("%d bytes behind after a rest of %v: want %d", got, time.Since(began), want)
			}
		}
	})
}
