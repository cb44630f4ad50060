package backup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// latePuts is a bucket whose writes arrive late, and which enforces, emulates or ignores IfAbsent.
type latePuts struct {
	bucket.Bucket
	mode  string
	delay time.Duration
}

func (b *latePuts) EmulatesIfAbsent() bool { return b.mode == "emulates" }

func (b *latePuts) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if _, err := b.Head(ctx, key); err == nil && b.EmulatesIfAbsent() {
		return bucket.Info{}, bucket.ErrExists
	}
	time.Sleep(b.delay)
	o.IfAbsent = b.mode == "enforces"
	return b.Bucket.Put(ctx, key, body, o)
}

func TestOneOfTwoSimultaneousRunsChangesTheTarget(t *testing.T) {
	for _, mode := range []string{"enforces", "emulates", "ignores"} {
		for _, late := range []time.Duration{time.Millisecond, time.Second, 11 * time.Second, 25 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				var runs sync.WaitGroup
				var changing, finished atomic.Int32
				change := func(context.Context) error {
					if changing.Add(1) > 1 {
						t.Errorf("a store that %s conditions, with a write %v late: two runs change the target at once", mode, late)
					}
					time.Sleep(fenceWindow - time.Second)
					changing.Add(-1)
					return nil
				}
				objects := mem.New("target")
				for _, delay := range []time.Duration{time.Millisecond, late} {
					target := &latePuts{Bucket: objects, mode: mode}
					store, err := tiering.New(tiering.Options{Bucket: target, Cluster: meta.ClusterID{1}, CacheBytes: noCache})
					if err == nil {
						_, err = store.Ownership().Claim(t.Context(), tiering.ClaimOptions{Level: 1})
					}
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { _ = store.Close() })
					target.delay = delay
					runs.Go(func() {
						f := &fence{to: store}
						err := f.begin(t.Context(), target)
						for i := 0; i < 10 && err == nil; i++ {
							err = f.guarded(t.Context(), change)
						}
						if err == nil {
							finished.Add(1)
						} else if !errors.Is(err, errOvertaken) {
							t.Errorf("run = %v, want it to be overtaken", err)
						}
					})
				}
				if runs.Wait(); finished.Load() != 1 {
					t.Errorf("a store that %s conditions, with a write %v late: %d runs finished, want 1", mode, late, finished.Load())
				}
			})
		}
	}
}
