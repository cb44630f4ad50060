package feature_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// coordinatorOf returns the node that coordinates a group of the namespace "n".
func coordinatorOf(c *nodetest.Cluster, name string) *nodetest.Node {
	c.T.Helper()
	log, err := c.Nodes[0].Catalog.Stream(c.T.Context(), meta.InternalStream("groups"))
	if err != nil {
		c.T.Fatal(err)
	}
	return c.Leader(log.Shard(group.Name{Namespace: "n", Group: name}.Partition()))
}

// delivery is one record that a worker got.
type delivery struct {
	stream string
	shard  uint32
	offset uint64
	at     time.Time
}

// worker is a member of the group "g" that records what happens to it.
type worker struct {
	group *sdk.Group
	stop  func()

	mu       sync.Mutex
	got      []delivery
	owned    map[sdk.Shard]bool
	hooks    []string
	errs     []error // Yielded, except for the end by stop.
	problems []error // Passed to OnError.
}

// startWorker starts a worker that calls handle for each record.
func startWorker(t *testing.T, client *sdk.Client, stream string, o sdk.GroupOptions, handle func(*worker, sdk.GroupRecord)) *worker {
	w := &worker{owned: map[sdk.Shard]bool{}}
	hook := func(name string, owned bool) func(context.Context, []sdk.Shard) {
		return func(_ context.Context, shards []sdk.Shard) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.hooks = append(w.hooks, fmt.Sprint(name, " ", len(shards)))
			for _, s := range shards {
				if w.owned[s] == owned {
					t.Errorf("hook %s was called for %s, whose ownership was %t already", name, s, owned)
				}
				if w.owned[s] = owned; !owned {
					delete(w.owned, s)
				}
			}
		}
	}
	o.OnAssigned, o.OnRevoked, o.OnLost = hook("assigned", true), hook("revoked", false), hook("lost", false)
	o.OnError = func(err error) { w.with(func() { w.problems = append(w.problems, err) }) }
	w.group = client.Group(stream, "g", o)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for r, err := range w.group.Records(ctx) {
			w.with(func() {
				if err == nil && !w.owned[sdk.Shard{Stream: r.Stream, Number: r.Shard, Incarnation: r.Incarnation}] {
					t.Errorf("got a record of shard %d, which is not assigned", r.Shard)
				}
				if err == nil {
					w.got = append(w.got, delivery{r.Stream, r.Shard, r.Offset, time.Now()})
				} else if !errors.Is(err, context.Canceled) {
					w.errs = append(w.errs, err)
				}
			})
			if err == nil && handle != nil {
				handle(w, r)
			}
		}
	})
	w.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(w.stop)
	return w
}

func (w *worker) with(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *worker) history() (hooks []string) {
	w.with(func() { hooks = slices.Clone(w.hooks) })
	return hooks
}

func (w *worker) shards() (n int) {
	w.with(func() { n = len(w.owned) })
	return n
}

func taking(d time.Duration) func(*worker, sdk.GroupRecord) {
	return func(*worker, sdk.GroupRecord) { time.Sleep(d) }
}

// handled returns the number of deliveries, and of distinct records among them.
func handled(workers ...*worker) (all, distinct int) {
	seen := map[delivery]bool{}
	for _, w := range workers {
		w.with(func() {
			for _, d := range w.got {
				all, seen[delivery{stream: d.stream, shard: d.shard, offset: d.offset}] = all+1, true
			}
		})
	}
	return all, len(seen)
}

func wantHandled(t *testing.T, want int, workers ...*worker) {
	t.Helper()
	if all, distinct := handled(workers...); all != want || distinct != want {
		t.Fatalf("the workers got %d records, %d of them distinct, want %d of each", all, distinct, want)
	}
}

func describeGroup(t testing.TB, client *sdk.Client) (g *varvev1.ConsumerGroup, lag uint64) {
	t.Helper()
	g, err := client.DescribeGroup(t.Context(), "n/g")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range g.GetShards() {
		if lag += s.GetLag(); s.GetError() != "" {
			t.Fatalf("shard %d: %s", s.GetShard(), s.GetError())
		}
	}
	return g, lag
}

// awaitCommitted waits until the workers have got a number of records and the group has no lag.
func awaitCommitted(c *nodetest.Cluster, records int, workers ...*worker) {
	c.T.Helper()
	c.Within(time.Minute, fmt.Sprintf("the workers have got %d records", records), func() bool {
		_, distinct := handled(workers...)
		return distinct >= records
	})
	client := c.SDK(sdk.Options{})
	c.Within(time.Minute, "the group has no lag", func() bool {
		c.Settle()
		_, lag := describeGroup(c.T, client)
		return lag == 0
	})
}
