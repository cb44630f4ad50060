package storage_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// uploadWatch records a broker's uploads, other than probes.
type uploadWatch struct {
	bucket.Bucket

	mu            sync.Mutex
	running, most int
	failed        []string
}

func (w *uploadWatch) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if key == tiering.ProbeKey || strings.HasPrefix(key, "journal/") {
		return w.Bucket.Put(ctx, key, body, o)
	}
	w.mu.Lock()
	w.running++
	w.most = max(w.most, w.running)
	w.mu.Unlock()
	info, err := w.Bucket.Put(ctx, key, body, o)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running--; err != nil && ctx.Err() != nil {
		w.failed = append(w.failed, key)
	}
	return info, err
}

func (w *uploadWatch) Time(ctx context.Context) (time.Time, error) {
	return w.Bucket.(bucket.Clock).Time(ctx)
}

// Every request takes the same few seconds. The jobs finish without cancelling an upload, and without
// more uploads at once than their slots allow.
func TestJobsDoNotRepeatWorkOnASlowBucket(t *testing.T) {
	const segments = "--shared-below=0"
	for _, tc := range []struct {
		name        string
		prepare     func(jobCluster, int) func()
		size, slots int
		flags       []string
	}{
		{"archive", jobCluster.archiveShards, 200, 32, []string{segments}},
		{"packs", jobCluster.trickle, 100, 8, nil},
		{"merge", jobCluster.mergeSegments, 7, 1, []string{segments}},
		{"compaction", jobCluster.compactShards, 4, 4, []string{segments}},
		{"repack", jobCluster.repack, 10, 1, nil},
	} {
		for _, delay := range []time.Duration{2 * time.Second, 9 * time.Second} {
			t.Run(fmt.Sprint(tc.name, " ", delay), func(t *testing.T) {
				var w *uploadWatch
				o := nodetest.Options{Flags: append(tc.flags, "--segment-age=1s"), Tune: func(_ *nodetest.Node, o *node.Options) {
					w = &uploadWatch{Bucket: o.Bucket}
					o.Bucket = w
				}}
				nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
					run, faults := tc.prepare(jobCluster{c}, tc.size), c.Any().Faults
					var claims atomic.Int32
					faults.Watch(func(call fault.Call) {
						if call.Op == fault.Load && strings.HasPrefix(call.Key, "claims/") {
							claims.Add(1)
						}
					})
					faults.Inject(fault.Fault{Delay: delay, Times: -1})
					run()
					metrics := c.Any().Scrape()
					if n := metrics["varve_compaction_failures_total"] + float64(c.Any().Store.Stats().GetRetries); n > 0 {
						t.Errorf("%v compactions or reads were repeated, want none", n)
					}
					if n := claims.Load(); n > 16 {
						t.Errorf("checks of the claim = %d, want at most 16", n)
					}
					w.mu.Lock()
					defer w.mu.Unlock()
					if len(w.failed) > 0 {
						t.Errorf("%d uploads were cancelled, such as %s; want none", len(w.failed), w.failed[0])
					}
					if most := tc.slots + 1; w.most > most { // A manifest or a root may be written too.
						t.Errorf("uploads at once = %d, want at most %d", w.most, most)
					}
				})
			})
		}
	}
}

// trickle has one client after another wait for the archive. Each would get its own pack from a prompt bucket.
func (c jobCluster) trickle(n int) func() {
	ids := c.create(n, nil)
	c.Archive(ids[0], "first")
	return func() {
		var clients sync.WaitGroup
		for _, id := range ids {
			clients.Go(func() { c.Archive(id, "value") })
			time.Sleep(100 * time.Millisecond)
		}
		clients.Wait()
		if packs := c.Any().Scrape()["varve_archive_packs_total"]; packs > float64(n)*2/3 {
			c.T.Errorf("%d slices took %v packs, want them to share packs", n, packs)
		}
	}
}
