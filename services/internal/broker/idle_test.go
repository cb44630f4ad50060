package broker_test

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// What an idle stream may keep on the heap, in bytes, catalog and disk aside: it
// is a matter of counting, not of time. Figures are some 20 % above what was
// measured with ten thousand streams; small numbers of them pay more for maps.
//
// The limit also applies after a start, because the broker then resumes the leadership of the shards that it holds.
const mostIdle = 2300

// heap is what stays reachable, in bytes: the least of some looks, as a checkpoint may
// be under way.
func heap() int64 { return heapAfter(func() {}) }

// heapAfter is heap with a step before each look.
func heapAfter(prepare func()) int64 {
	least := int64(math.MaxInt64)
	for range 5 {
		prepare()
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		least = min(least, int64(m.HeapAlloc))
		time.Sleep(100 * time.Millisecond)
	}
	return least
}

// populate makes streams and appends ten records to each.
func populate(t testing.TB, n *nodetest.Node, streams int) []meta.ShardID {
	ids := make([]meta.ShardID, streams)
	if _, err := n.Catalog.Namespaces().Create(t.Context(), "idle", catalog.NamespaceConfig{}, ""); err != nil {
		t.Fatal(err)
	}
	for i := range ids {
		name := meta.StreamName{Namespace: "idle", Name: fmt.Sprintf("stream-%06d", i)}
		row, _, err := n.Catalog.Streams().Create(t.Context(), catalog.CreateStream{Name: name, Shards: 1})
		if err != nil {
			t.Fatal(err)
		}
		ids[i] = row.Shard(0)
	}
	appendEach(t, n, ids, batch.Producer{ID: 7, Epoch: 0, Sequence: 0})
	return ids
}

// appendEach appends ten records of 100 bytes to each shard, to many at once.
func appendEach(t testing.TB, n *nodetest.Node, ids []meta.ShardID, p batch.Producer) {
	const parallel = 64
	ten := slices.Repeat([]string{strings.Repeat("x", 100)}, 10)
	var wg sync.WaitGroup
	next := make(chan meta.ShardID)
	for range parallel {
		wg.Go(func() {
			for id := range next {
				if _, err := n.Send(context.Background(), id, broker.Append{Batch: nodetest.Batch(p, ten...), Level: replica.Quorum}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for _, id := range ids {
		next <- id
	}
	close(next)
	wg.Wait()
}

// idleBytes measures what a stream costs that is held, and one that is open.
func idleBytes(t testing.TB, streams int) (held, open int64) {
	c := nodetest.New(t, nodetest.Options{Tune: nodetest.SmallLog(1<<30, 8<<20)}) // Nothing forces a checkpoint of so large a log.
	// The pager's first round comes at a random time and allocates a compressor of 270 KB, which belongs to no stream.
	c.PauseJob(job.CatalogPages)
	c.Start()
	n := c.Nodes[0]
	ids := populate(t, n, streams)
	goroutines := runtime.NumGoroutine()
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	n.Start()
	with := heap()
	n.Kill() // writes nothing, so that the disk in memory stays as it is
	held = (with - heap()) / int64(streams)

	n.Start()
	appendEach(t, n, ids, batch.Producer{ID: 7, Epoch: 0, Sequence: 10})
	n.Broker.Rest()
	n.Broker.Log().ShrinkCache(0)                       // The cache has a fixed size, however many streams there are.
	c.Eventually("the log's spare files", func() bool { // their pages are no stream's
		bytes, _ := n.Disk.Unsynced()
		return bytes == 0
	})
	with = heapAfter(n.Broker.Streams().Clear) // A background job may read the streams again. Their rows expire after seconds.
	if streams > 1 {                           // One stream may be written before the node has started all of its goroutines.
		c.Eventually("idle streams have no goroutines", func() bool { return runtime.NumGoroutine() <= goroutines+8 })
	}
	n.Kill()
	return held, (with - heap()) / int64(streams)
}

func TestIdleStreamsAreSmall(t *testing.T) {
	const streams = 1000
	held, open := idleBytes(t, streams)
	fixedHeld, fixedOpen := idleBytes(t, 1) // The node's own memory belongs to no stream.
	held, open = held-fixedHeld/streams, open-fixedOpen/streams
	t.Logf("%d bytes a stream that is held, %d open", held, open)
	if min(held, open) < 200 {
		t.Errorf("%d and %d bytes are less than a shard's own struct: the killed node is still reachable", held, open)
	}
	if max(held, open) > mostIdle {
		t.Errorf("a stream that is held keeps %d bytes and an open one %d, want at most %d", held, open, mostIdle)
	}
}

// idleFor is longer than any period of a broker.
const idleFor = 15 * time.Minute

// countedKV counts what is asked of the catalog's store.
type countedKV struct {
	kvstore.KV
	commits, ranges atomic.Int64
}

func (c *countedKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	c.commits.Add(1)
	return c.KV.Commit(ctx, t)
}

// Range counts only the listings within one of the streams that populate has made.
func (c *countedKV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if strings.Contains(r.Prefix, "/stream-") {
		c.ranges.Add(1)
	}
	return c.KV.Range(ctx, r)
}

// A broker with many streams that nobody uses touches no disk and writes nothing
// to the catalog, whatever was done before: not after its last write has been
// vouched for, checkpointed, archived and reported, and not after a restart.
func TestIdleBrokerDoesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewFault(vfstest.NewMem(1))
		kv := &countedKV{}
		n := nodetest.StartNode(t, nodetest.Options{Tune: intercept(kv, &kv.KV), Flags: []string{"--segment-age=1m", "--hibernate-after=0"}}.With(
			nodetest.SmallLog(4<<20, 256<<10),
			nodetest.OnDisk(disk),
		))
		synctest.Wait() // The audit of the first start must not meet the streams that are being created.
		// during counts what happens to disk and catalog.
		during := func(what func()) (changes, commits, ranges int64) {
			var n atomic.Int64
			disk.Hook(nil, func(o vfstest.Op, _ error) {
				if o.Kind.Changes() {
					n.Add(1)
				}
			})
			defer disk.Hook(nil, nil)
			commits, ranges = kv.commits.Load(), kv.ranges.Load()
			what()
			time.Sleep(idleFor)
			synctest.Wait()
			return n.Load(), kv.commits.Load() - commits, kv.ranges.Load() - ranges
		}
		quiet := func(when string) {
			t.Helper()
			time.Sleep(idleFor) // until the tails are old enough for the bucket, and all that follows
			synctest.Wait()
			changes, commits, ranges := during(func() {})
			if changes > 0 || commits > 0 {
				t.Errorf("%s: a while without use changed the disk %d times, and wrote to the catalog %d times", when, changes, commits)
			}
			// The controller and the jobs list whole folders on timers, but none of them lists a single stream.
			if ranges > 0 {
				t.Errorf("%s: a while without use listed the rows of single streams %d times, want 0", when, ranges)
			}
		}
		ids := populate(t, n, 100) // With only a few streams, the view's audit reads their tombstones one by one.
		quiet("after appends")
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		n.Start()
		quiet("after a restart")
		appendEach(t, n, ids[:5], batch.NoProducer())
		quiet("after a few more")
		n.Kill()
		n.Start()
		quiet("after a crash")
		if changes, commits, _ := during(func() { appendEach(t, n, ids[:1], batch.NoProducer()) }); changes == 0 || commits == 0 {
			t.Errorf("one append: %d changes of the disk, %d of the catalog were counted", changes, commits)
		}
	})
}
