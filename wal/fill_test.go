package wal

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// growing is a file that is written from front to back, and knows how far.
type growing struct {
	vfs.File
	written, synced int64
	room            int64 // a sync of more fails
}

func (f *growing) WriteAt(p []byte, at int64) (int, error) {
	if at != f.written || len(p) > zeroStep || at+int64(len(p))-f.synced > fillStep {
		return 0, errors.New("a gap, or too much at once")
	}
	f.written += int64(len(p))
	return len(p), nil
}

func (f *growing) Sync() error {
	if f.written > f.room {
		return syscall.ENOSPC
	}
	f.synced = f.written
	return nil
}

func TestFillGoesInSyncedSteps(t *testing.T) {
	for size, want := range map[int64]int{1: 0, fillStep: 0, fillStep + 1: 1, 3*fillStep - 1: 2} {
		f, rests := &growing{room: size}, 0
		if err := fill(f, size, func(int64, time.Duration) int64 { rests++; return -1 }); err != nil || f.synced != size || rests != want {
			t.Errorf("%d of %d bytes are durable after %d rests: %v", f.synced, size, rests, err)
		}
	}
	f := &growing{room: fillStep}
	if err := fill(f, 4*fillStep, func(int64, time.Duration) int64 { return fillStep + 1 }); !errors.Is(err, syscall.ENOSPC) || f.written != 2*fillStep {
		t.Errorf("on a full disk, after %d bytes: %v", f.written, err)
	}
}

func TestFillMakesUpForWhatItIsBehind(t *testing.T) {
	for behind, want := range map[int64]int64{3*fillStep + 1: 3 * fillStep, 2 * hurriedStep: hurriedStep} {
		f, err := vfstest.NewMem(1).Create("file")
		if err != nil {
			t.Fatal(err)
		}
		var ends []int64
		err = fill(f, 2*hurriedStep, func(filled int64, _ time.Duration) int64 {
			ends = append(ends, filled)
			return behind
		})
		if err != nil || len(ends) < 2 || ends[1]-ends[0] != want {
			t.Errorf("%d bytes behind, steps ended at %v: %v", behind, ends, err)
		}
	}
}

// direct is a file that takes zeroes without the page cache up to an offset.
type direct struct {
	vfs.File
	until           int64
	cached, syncs   int64
	written, synced int64
}

func (f *direct) WriteZeroes(from, to int64) error {
	if from != f.written {
		return errors.New("a gap")
	}
	if to > f.until {
		return errors.ErrUnsupported
	}
	f.written = to
	return nil
}

func (f *direct) WriteAt(p []byte, at int64) (int, error) {
	if at != f.written {
		return 0, errors.New("a gap")
	}
	f.written += int64(len(p))
	f.cached += int64(len(p))
	return len(p), nil
}

func (f *direct) Sync() error {
	f.synced = f.written
	f.syncs++
	return nil
}

func TestFillAvoidsThePageCacheWhereItCan(t *testing.T) {
	const size = 2*hurriedStep + 3*fillStep
	for _, c := range []struct{ until, cached, syncs int64 }{
		{until: size, cached: 0, syncs: 3},
		{until: size - 2*fillStep, cached: 2 * fillStep, syncs: 4},
		{until: 0, cached: size, syncs: size / fillStep},
	} {
		f := &direct{until: c.until}
		if err := fill(f, size, func(int64, time.Duration) int64 { return 0 }); err != nil {
			t.Fatal(err)
		}
		if f.synced != size || f.cached != c.cached || f.syncs != c.syncs {
			t.Errorf("with direct writes up to %d: %d bytes durable, %d cached, %d syncs; want %d, %d, %d",
				c.until, f.synced, f.cached, f.syncs, size, c.cached, c.syncs)
		}
	}
}
