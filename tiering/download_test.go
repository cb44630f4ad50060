package tiering

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/internal/download"
)

// downloading runs a test in a synctest bubble, on a shard with two segments.
func downloading(t *testing.T, change func(*Options), f func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.Now = nil }, change)
		for range 2 {
			w.append(60)
			w.archive()
		}
		f(t, w)
	})
}

func (w *world) wantNoDownloads() {
	w.t.Helper()
	synctest.Wait()
	if slots, flights := w.s.slots.InUse(), w.s.Stats().InFlight; slots != 0 || flights != 0 {
		w.t.Errorf("%d slots and %d flights are in use, want none", slots, flights)
	}
}

func TestDownloadsEndSoonAfterTheirReaders(t *testing.T) {
	readAllOf := func(ctx context.Context, w *world) error {
		r := w.s.NewReader(w.manifest, w.refetch)
		defer r.Close()
		_, err := readAll(ctx, r, 0, 1000)
		return err
	}
	for name, c := range map[string]struct {
		hangs func(*world) fault.Fault
		read  func(context.Context, *world) error
	}{
		"index":      {func(*world) fault.Fault { return fault.Fault{Op: fault.Get} }, readAllOf},
		"block":      {func(*world) fault.Fault { return fault.Fault{Op: fault.Get, Skip: 1} }, readAllOf},
		"read-ahead": {func(*world) fault.Fault { return fault.Fault{Op: fault.Get, Skip: 5} }, readAllOf},
		"next segment": {func(w *world) fault.Fault {
			return fault.Fault{Op: fault.Get, Key: w.manifest.Segments[1].Key}
		}, readAllOf},
		"range": {func(*world) fault.Fault { return fault.Fault{Op: fault.Get, Skip: 1} }, func(ctx context.Context, w *world) error {
			spans, err := w.s.LocateAll(ctx, w.manifest, 0, 1)
			if err != nil {
				return err
			}
			for _, err = range w.s.Blocks(ctx, spans[0].Span) {
			}
			return err
		}},
		"manifest": {func(*world) fault.Fault { return fault.Fault{Op: fault.Load} }, func(ctx context.Context, w *world) error {
			_, err := w.refetch(ctx)
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			downloading(t, func(*Options) {}, func(t *testing.T, w *world) {
				hold := w.b.Hold(c.hangs(w))
				w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: time.Millisecond})
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				if err := c.read(ctx, w); !errors.Is(err, meta.ErrUnavailable) {
					t.Fatalf("read of an object that hangs = %v, want ErrUnavailable", err)
				}
				time.Sleep(2 * download.Linger) // The position of a scan expires first, and then its downloads.
				w.wantNoDownloads()
				hold.Release()
				w.checkAll()
			})
		})
	}
}

func TestSharedDownloadLastsUntilItsLastReaderLeaves(t *testing.T) {
	downloading(t, func(*Options) {}, func(t *testing.T, w *world) {
		hold := w.b.Hold(fault.Fault{Op: fault.Get})
		w.b.ResetCounts()
		first, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := w.reader().Read(first, 0, 1); err == nil {
			t.Fatal("a held read succeeded")
		}
		defer time.AfterFunc(3*download.Linger, hold.Release).Stop()
		if _, err := w.reader().Read(t.Context(), 0, 1); err != nil {
			t.Fatal(err)
		}
		if n := w.b.Count(fault.Get); n != 2 {
			t.Errorf("%d requests, want 2: one index and one block", n)
		}
	})
}

// slowToCancel is a bucket whose reads return a second after their context has ended.
type slowToCancel struct{ bucket.Bucket }

func (b slowToCancel) Get(ctx context.Context, key string, at, n int64) ([]byte, error) {
	p, err := b.Bucket.Get(ctx, key, at, n)
	if ctx.Err() != nil {
		time.Sleep(time.Second)
	}
	return p, err
}

func TestReaderDoesNotJoinACancelledDownload(t *testing.T) {
	downloading(t, func(o *Options) { o.Bucket = slowToCancel{o.Bucket} }, func(t *testing.T, w *world) {
		w.b.Hold(fault.Fault{Op: fault.Get, Times: 1})
		first, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := w.reader().Read(first, 0, 1); err == nil {
			t.Fatal("a held read succeeded")
		}
		time.Sleep(download.Linger + time.Millisecond)
		w.checkAll()
		time.Sleep(time.Second)
		w.wantNoDownloads()
	})
}

func TestHungObjectsDoNotStarveOtherReads(t *testing.T) {
	const slots, hung = 4, 20
	downloading(t, func(o *Options) { o.Downloads, o.CacheBytes = slots, -1 }, func(t *testing.T, w *world) {
		var bad []*world
		for i := range hung {
			o := w.beside(fmt.Sprint("hung", i), 1)
			o.append(3)
			o.archive()
			bad = append(bad, o)
		}
		hold := w.b.Hold(fault.Fault{Op: fault.Get, Key: "/hung"})
		var readers sync.WaitGroup
		for _, o := range bad {
			readers.Go(func() {
				if _, err := o.reader().Read(t.Context(), 0, 1); err != nil {
					t.Errorf("read of %s after the store recovered: %v", o.shard, err)
				}
			})
		}
		// The first read waits while each hung object is found out. Later reads do not wait.
		for _, patience := range []time.Duration{(hung/slots + 1) * download.StallAfter, download.StallAfter / 2, download.StallAfter / 2} {
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			if _, err := readAll(ctx, w.reader(), 0, 1000); err != nil {
				t.Errorf("read of a healthy stream beside %d hung ones: %v", hung, err)
			}
			cancel()
			time.Sleep(20 * time.Second)
		}
		hold.Release()
		readers.Wait()
		w.wantNoDownloads()
	})
}

// Requests that are merely slow all succeed, although there are more than fit into the slots.
func TestSlowStoreMakesProgress(t *testing.T) {
	downloading(t, func(o *Options) { o.Downloads = 2 }, func(t *testing.T, w *world) {
		w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 3 * download.StallAfter})
		var readers sync.WaitGroup
		for from := meta.Offset(0); from < w.next; from += 20 {
			readers.Go(func() {
				if _, err := readAll(t.Context(), w.reader(), from, 1000); err != nil {
					t.Errorf("read from offset %d: %v", from, err)
				}
			})
		}
		readers.Wait()
	})
}
