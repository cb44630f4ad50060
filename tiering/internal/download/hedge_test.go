package download

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
)

// scriptedBucket answers each ranged read with zeros, once wait has returned nil.
type scriptedBucket struct {
	bucket.Bucket
	wait func(ctx context.Context, object string) error
}

func (b scriptedBucket) Get(ctx context.Context, object string, _, n int64) ([]byte, error) {
	if err := b.wait(ctx, object); err != nil {
		return nil, err
	}
	return make([]byte, n), nil
}

func (scriptedBucket) Location() string { return "scripted" }

// answerAfter waits for a response time.
func answerAfter(ctx context.Context, delay time.Duration) error {
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// scripted returns a downloader without retries.
func scripted(t *testing.T, slots int, wait func(ctx context.Context, object string) error) *Downloader {
	d := New(Options{
		Bucket:     scriptedBucket{wait: wait},
		Slots:      NewSlotPool(slots),
		GetTimeout: 30 * time.Second,
		FetchFor:   2 * time.Minute,
		Retry:      func(_ context.Context, attempt func() ([]byte, error)) ([]byte, error) { return attempt() },
	})
	t.Cleanup(d.Close)
	return d
}

func downloadByte(ctx context.Context, t *testing.T, d *Downloader, object string) {
	if _, err := d.Download(ctx, object, 0, 1, func([]byte) error { return nil }); err != nil {
		t.Errorf("download of %s = %v, want no error", object, err)
	}
}

func TestSlowReadOfANewProcessIsRepeatedOnceOthersHaveSucceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		d := scripted(t, 128, func(ctx context.Context, _ string) error {
			if requests.Add(1) == 1 {
				return answerAfter(ctx, time.Hour)
			}
			return answerAfter(ctx, 40*time.Millisecond)
		})
		read := func() {
			ctx, cancel := context.WithTimeout(t.Context(), d.opt.GetTimeout/2)
			defer cancel()
			downloadByte(ctx, t, d, "segment")
		}
		var slow sync.WaitGroup
		slow.Go(read)
		synctest.Wait()
		for range hedgeCost {
			read()
		}
		slow.Wait()
	})
}

func TestBucketThatIsSlowForEveryoneGetsNoMoreWork(t *testing.T) {
	const slots, reads = 4, 40
	synctest.Test(t, func(t *testing.T) {
		var d *Downloader
		var delay time.Duration
		var sent atomic.Int64
		d = scripted(t, slots, func(ctx context.Context, object string) error {
			if object == "segment" {
				sent.Add(1)
			}
			if n := len(d.opt.Slots.slow); n > 0 {
				t.Errorf("%d requests run beyond the regular slots, want none", n)
			}
			return answerAfter(ctx, delay)
		})
		downloadByte(t.Context(), t, d, "probed")
		delay = 5 * StallAfter
		var readers sync.WaitGroup
		for range reads {
			readers.Go(func() { downloadByte(t.Context(), t, d, "segment") })
		}
		readers.Wait()
		if sent.Load() != reads {
			t.Errorf("requests = %d, want %d", sent.Load(), reads)
		}
		w := knownWindow(Distance{Blocks: 64, Bytes: 1 << 30})
		if got := w.distance(d.times.get()).Blocks; got != overloadedWindow {
			t.Errorf("window = %d blocks, want %d", got, overloadedWindow)
		}
	})
}

func TestRepeatsThatDoNotHelpAreRare(t *testing.T) {
	var times latencyTracker
	repeats := 0
	for range 1000 {
		times.add(40*time.Millisecond, true)
		if times.mayHedge() {
			repeats++
		}
	}
	if repeats != 100 {
		t.Errorf("%d of 1000 reads were repeated, want 100", repeats)
	}
}
