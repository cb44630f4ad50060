package edge_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/group"
	"github.com/varve-io/varve/services/servicetest"
)

const allBrokers = "a:1,b:1,c:1"

// groupCluster runs a test on three brokers, in a bubble.
func groupCluster(t *testing.T, test func(*testing.T, *cluster), each ...func(int, *servicetest.Options)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, startCluster(t, each...)) })
}

// createJobs creates a stream in the namespace "n".
func (c *cluster) createJobs(name string, shards uint32) catalog.StreamRow {
	c.t.Helper()
	cat := c.Nodes[0].Catalog
	if _, err := cat.CreateNamespace(c.t.Context(), "n", catalog.NamespaceConfig{}, "once"); err != nil {
		c.t.Fatal(err)
	}
	row, _, err := cat.Create(c.t.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: "n", Name: name}, Shards: shards})
	if err != nil {
		c.t.Fatal(err)
	}
	return row
}

// addJobs appends jobs to every shard, in one batch for each.
func (c *cluster) addJobs(stream catalog.StreamRow, perShard int) {
	c.t.Helper()
	for shard := range stream.Shards {
		c.Append(stream.Shard(shard), slices.Repeat([]string{"job"}, perShard)...)
	}
}

// coordinatorOf returns the node that coordinates a group of the namespace "n".
func (c *cluster) coordinatorOf(name string) *servicetest.Node {
	c.t.Helper()
	log, err := c.Nodes[0].Catalog.Stream(c.t.Context(), meta.InternalStream("groups"))
	if err != nil {
		c.t.Fatal(err)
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

func describeGroup(t *testing.T, client *sdk.Client) (g *varvev1.ConsumerGroup, lag uint64) {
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

// Workers join and leave while the jobs are being done, each through another broker.
//
// Rows: G1, B138, B145
func TestThreeWorkersHandleEachOf600JobsOnce(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 6), 100)
		var workers []*worker
		for _, broker := range []string{"a:1", "b:1", "c:1"} {
			workers = append(workers, startWorker(t, c.dial(broker), "n/jobs", sdk.GroupOptions{}, taking(50*time.Millisecond)))
			time.Sleep(2 * time.Second)
		}
		for i, w := range workers {
			if n := w.shards(); n != 2 {
				t.Errorf("worker %d owns %d shards, want 2", i, n)
			}
		}
		workers[1].stop()
		time.Sleep(time.Minute)
		wantHandled(t, 600, workers...)
		if g, lag := describeGroup(t, c.dial("b:1")); len(g.GetMembers()) != 2 || lag != 0 {
			t.Errorf("the group has %d members and a lag of %d, want 2 and 0", len(g.GetMembers()), lag)
		}
		for i, w := range workers {
			if all, _ := handled(w); all == 0 || len(w.errs)+len(w.problems) > 0 {
				t.Errorf("worker %d got %d records and the errors %v, %v, want some and none", i, all, w.errs, w.problems)
			}
		}
	})
}

// Time passes in the bubble only while all wait, so any pause would show as a longer gap.
func TestShardsThatDoNotMoveNeverPause(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		const each = 10 * time.Millisecond
		c.addJobs(c.createJobs("jobs", 4), 2000)
		first := startWorker(t, c.dial(allBrokers), "n/jobs", sdk.GroupOptions{}, taking(each))
		time.Sleep(2 * time.Second)
		second := startWorker(t, c.dial(allBrokers), "n/jobs", sdk.GroupOptions{}, taking(each))
		time.Sleep(2 * time.Second)
		second.stop()
		time.Sleep(2 * time.Second)
		first.stop()
		if got, want := first.history(), []string{"assigned 4", "revoked 2", "assigned 2", "revoked 4"}; !slices.Equal(got, want) {
			t.Errorf("hooks = %q, want %q", got, want)
		}
		for i := 1; i < len(first.got); i++ {
			if gap := first.got[i].at.Sub(first.got[i-1].at); gap > each {
				t.Fatalf("%s passed before record %d, want the %s that the previous one took", gap, i, each)
			}
		}
	})
}

// Rows: G2, B135
func TestCoordinatorFailoverCausesNoRebalance(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		jobs := c.createJobs("jobs", 4)
		client := c.dial(allBrokers)
		workers := []*worker{startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil), startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)}
		time.Sleep(5 * time.Second)
		before, _ := describeGroup(t, client)
		hooks := slices.Concat(workers[0].history(), workers[1].history())
		for round := range 3 {
			c.addJobs(jobs, 10)
			n := c.coordinatorOf("g")
			if round == 1 {
				c.restart(n, time.Second)
			} else {
				n.Kill()
				c.hangUp(n)
				time.Sleep(time.Minute)
				n.Restart(nil)
				c.open(n)
			}
			time.Sleep(time.Minute)
		}
		after, lag := describeGroup(t, client)
		if after.GetGeneration() != before.GetGeneration() || len(after.GetMembers()) != 2 || lag != 0 {
			t.Errorf("after the failovers the group is %v, want generation %d, two members and no lag", after, before.GetGeneration())
		}
		if now := slices.Concat(workers[0].history(), workers[1].history()); !slices.Equal(now, hooks) {
			t.Errorf("hooks = %q, want no more than %q", now, hooks)
		}
		wantHandled(t, 120, workers...)
	})
}

// Rows: G1, G3, B137, B145
func TestMemberThatIsCutOffStopsBeforeItsShardMoves(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 1), 1000)
		link := &cuttableLink{cluster: c}
		var last sdk.GroupRecord
		first := startWorker(t, c.dialWith(allBrokers, sdk.Options{DialContext: link.dial}), "n/jobs", sdk.GroupOptions{SessionTimeout: 5 * time.Second},
			func(w *worker, r sdk.GroupRecord) {
				w.with(func() { last = r })
				time.Sleep(100 * time.Millisecond)
			})
		time.Sleep(2 * time.Second)
		second := startWorker(t, c.dial(allBrokers), "n/jobs", sdk.GroupOptions{}, nil)
		link.cut(true)
		time.Sleep(20 * time.Second)
		link.cut(false)
		time.Sleep(20 * time.Second)
		var stale sdk.GroupRecord
		first.with(func() { stale = last })
		if err := first.group.Commit(t.Context(), stale); !errors.Is(err, sdk.ErrNotAssigned) {
			t.Errorf("the commit of the expired member returned %v, want ErrNotAssigned", err)
		}
		if g, lag := describeGroup(t, c.dial(allBrokers)); len(g.GetMembers()) != 2 || lag != 0 {
			t.Errorf("the group is %v, want the first worker as a new member and no lag", g)
		}
		first.stop()
		second.stop()
		if stopped, began := first.got[len(first.got)-1].at, second.got[0].at; !stopped.Before(began) {
			t.Errorf("the first worker got a record %s after the second one began", stopped.Sub(began))
		}
		if got, want := first.history(), []string{"assigned 1", "lost 1"}; !slices.Equal(got, want) {
			t.Errorf("hooks = %q, want %q", got, want)
		}
		if !slices.ContainsFunc(first.problems, func(err error) bool { return errors.Is(err, sdk.ErrUnknownMember) }) {
			t.Errorf("OnError got %v, want an ErrUnknownMember", first.problems)
		}
	})
}

func TestMemberThatDoesNotReleaseIsRemoved(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 2), 5)
		client, resume := c.dial(allBrokers), make(chan struct{})
		stuck := startWorker(t, client, "n/jobs", sdk.GroupOptions{ReleaseTimeout: time.Minute}, func(*worker, sdk.GroupRecord) { <-resume })
		time.Sleep(10 * time.Minute) // A slow record alone removes no member.
		other := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(55 * time.Second)
		wantHandled(t, 0, other)
		time.Sleep(30 * time.Second)
		wantHandled(t, 10, other)
		close(resume)
		time.Sleep(5 * time.Second)
		if all, _ := handled(stuck); all != 1 || stuck.shards() != 1 {
			t.Errorf("the slow worker got %d records and owns %d shards, want 1 of each", all, stuck.shards())
		}
	})
}

// Rows: B140
func TestOnlyProcessedRecordsAreCommitted(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 1), 10)
		client := c.dial(allBrokers)
		// run returns the first offset that a member gets, and lets body say when to leave the loop.
		run := func(o sdk.GroupOptions, body func(*sdk.Group, sdk.GroupRecord) bool) (first uint64) {
			defer func() { _ = recover() }()
			g, n := client.Group("n/jobs", "g", o), 0
			for r, err := range g.Records(t.Context()) {
				if n++; err != nil {
					t.Fatal(err)
				} else if n == 1 {
					first = r.Offset
				}
				if time.Sleep(3 * time.Second); !body(g, r) {
					break
				}
			}
			return first
		}
		manual := sdk.GroupOptions{ManualCommit: true}
		got := []uint64{
			run(sdk.GroupOptions{}, func(_ *sdk.Group, r sdk.GroupRecord) bool { return r.Offset < 3 }),
			run(sdk.GroupOptions{}, func(_ *sdk.Group, r sdk.GroupRecord) bool {
				if r.Offset == 5 {
					panic("the handler fails")
				}
				return true
			}),
			run(manual, func(_ *sdk.Group, r sdk.GroupRecord) bool { return r.Offset < 8 }),
			run(manual, func(g *sdk.Group, r sdk.GroupRecord) bool { return g.Commit(t.Context(), r) == nil && r.Offset < 7 }),
			run(manual, func(*sdk.Group, sdk.GroupRecord) bool { return false }),
		}
		if want := []uint64{0, 3, 5, 5, 8}; !slices.Equal(got, want) {
			t.Errorf("the members began at %v, want %v", got, want)
		}
	})
}

// Rows: B142, B144
func TestGroupStartsOnceAndReportsTrimmedRecords(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		jobs, client := c.createJobs("jobs", 1), c.dial(allBrokers)
		c.addJobs(jobs, 10)
		run := func() *worker {
			w := startWorker(t, client, "n/jobs", sdk.GroupOptions{Start: sdk.FromTail()}, nil)
			time.Sleep(5 * time.Second)
			w.stop()
			return w
		}
		wantHandled(t, 0, run())
		c.addJobs(jobs, 10)
		if _, err := client.Trim(t.Context(), sdk.Shard{Stream: "n/jobs"}, 14); err != nil {
			t.Fatal(err)
		}
		w := run()
		wantHandled(t, 6, w)
		if len(w.problems) != 1 || !errors.Is(w.problems[0], sdk.ErrOffsetOutOfRange) || len(w.errs) > 0 {
			t.Errorf("OnError got %v and the loop %v, want one ErrOffsetOutOfRange and nothing", w.problems, w.errs)
		}
	})
}

// Rows: G6
func TestRecreatedStreamHasNoPositionOrMemberOfTheOldOne(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		jobs, other := c.createJobs("jobs", 3), c.createJobs("other", 1)
		c.addJobs(jobs, 10)
		client, link := c.dial(allBrokers), &cuttableLink{cluster: c}
		only := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		both := startWorker(t, client, "n/jobs", sdk.GroupOptions{MoreStreams: []string{"n/other"}}, nil)
		silent := startWorker(t, c.dialWith(allBrokers, sdk.Options{DialContext: link.dial}), "n/jobs", sdk.GroupOptions{SessionTimeout: 30 * time.Minute}, nil)
		time.Sleep(5 * time.Second)
		link.cut(true) // This member stays silent, but does not expire.
		defer link.cut(false)

		down := c.coordinatorOf("g")
		down.Kill()
		c.hangUp(down)
		time.Sleep(30 * time.Second)
		up := c.Without(down).Nodes[0]
		up.Delete(jobs.Shard(0))
		again, _, err := up.Catalog.Create(t.Context(), catalog.CreateStream{Name: jobs.Name, Shards: 2})
		if err != nil {
			t.Fatal(err)
		}
		down.Restart(nil)
		c.open(down)
		for _, broker := range []string{"a:1", "b:1", "c:1"} {
			if g, err := c.dial(broker).DescribeGroup(t.Context(), "g", "n/jobs"); !errors.Is(err, sdk.ErrNotFound) {
				t.Errorf("broker %s describes the group in the new stream as %v, %v, want ErrNotFound", broker, g, err)
			}
		}
		c.addJobs(again, 3)
		c.addJobs(other, 1)
		time.Sleep(30 * time.Second)
		wantHandled(t, 31, only, both, silent)
		for _, w := range []*worker{only, both} {
			w.with(func() {
				if len(w.errs) != 1 || !errors.Is(w.errs[0], sdk.ErrStreamDeleted) {
					t.Errorf("a worker got the errors %v, want one ErrStreamDeleted", w.errs)
				}
			})
		}
		fresh := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(5 * time.Second)
		wantHandled(t, 6, fresh)
	})
}

// Rows: G5
func TestIdleGroupHibernatesAndDescribingItWakesNothing(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		jobs, client := c.createJobs("jobs", 2), c.dial(allBrokers)
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(5 * time.Minute)
		w.stop()
		if got, want := w.history(), []string{"assigned 2", "revoked 2"}; !slices.Equal(got, want) {
			t.Errorf("hooks = %q, want %q", got, want)
		}
		c.addJobs(jobs, 4)
		held := func() (n int) {
			for _, node := range c.Nodes {
				n += node.Broker.Condition().Shards
			}
			return n
		}
		time.Sleep(5 * time.Minute)
		for _, broker := range []string{"a:1", "b:1", "c:1"} {
			client := c.dial(broker)
			if _, lag := describeGroup(t, client); lag != 8 {
				t.Errorf("lag = %d, want 8", lag)
			}
			for g, err := range client.Groups(t.Context(), "") {
				if err != nil || g.GetName() != "n/g" {
					t.Errorf("the list has %v, %v, want only n/g", g, err)
				}
			}
			if time.Sleep(time.Second); held() != 0 {
				t.Fatalf("after asking broker %s the brokers hold %d replicas, want none", broker, held())
			}
		}
		if n, err := client.DeleteGroup(t.Context(), "n/g"); n != 2 || err != nil {
			t.Errorf("DeleteGroup = %d, %v, want 2 positions", n, err)
		}
		if _, err := client.DescribeGroup(t.Context(), "n/g"); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("describing the deleted group returned %v, want ErrNotFound", err)
		}
	}, func(_ int, o *servicetest.Options) { o.Sleep = time.Minute })
}

// Rows: G3
func TestGroupWithMembersIsNeitherResetNorDeleted(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.addJobs(c.createJobs("jobs", 3), 5)
		client := c.dial(allBrokers)
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(5 * time.Second)
		reset := func(shard uint32) error {
			_, err := client.CommitPosition(t.Context(), "n/jobs", "g", sdk.Position{Shard: shard, Offset: 1}, sdk.CommitOptions{Rewind: true})
			return err
		}
		_, deleting := client.DeleteGroup(t.Context(), "n/g")
		for i, err := range []error{reset(0), reset(1), reset(2), client.ForgetPosition(t.Context(), sdk.Shard{Stream: "n/jobs"}, "g"), deleting} {
			if !errors.Is(err, sdk.ErrGroupInUse) || sdk.AppliedOf(err) != sdk.AppliedNo {
				t.Errorf("call %d returned %v, want ErrGroupInUse, not applied", i, err)
			}
		}
		w.stop()
		if err := errors.Join(reset(0), reset(1), reset(2)); err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{12, 15} { // The second member finds the group deleted.
			w = startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
			time.Sleep(5 * time.Second)
			w.stop()
			wantHandled(t, want, w)
			if _, err := client.DeleteGroup(t.Context(), "g", "n/jobs"); err != nil {
				t.Fatal(err)
			}
		}
	})
}
