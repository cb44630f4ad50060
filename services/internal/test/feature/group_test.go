package feature_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Workers join and leave while the jobs are being done, each through another broker.
//
// Rows: G1, B138, B145
func TestThreeWorkersHandleEachOf600JobsOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 6), 100)
		var workers []*worker
		for _, broker := range c.Nodes {
			workers = append(workers, startWorker(t, broker.SDK(), "n/jobs", sdk.GroupOptions{}, taking(50*time.Millisecond)))
			time.Sleep(2 * time.Second)
		}
		for i, w := range workers {
			if n := w.shards(); n != 2 {
				t.Errorf("worker %d owns %d shards, want 2", i, n)
			}
		}
		workers[1].stop()
		awaitCommitted(c, 600, workers...)
		wantHandled(t, 600, workers...)
		if g, lag := describeGroup(t, c.Nodes[1].SDK()); len(g.GetMembers()) != 2 || lag != 0 {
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		const each = 10 * time.Millisecond
		c.Fill(c.Create("n/jobs", 4), 2000)
		first := startWorker(t, c.SDK(sdk.Options{}), "n/jobs", sdk.GroupOptions{}, taking(each))
		time.Sleep(2 * time.Second)
		second := startWorker(t, c.SDK(sdk.Options{}), "n/jobs", sdk.GroupOptions{}, taking(each))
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		jobs := c.Create("n/jobs", 4)
		client := c.SDK(sdk.Options{})
		workers := []*worker{startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil), startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)}
		c.Settle()
		before, _ := describeGroup(t, client)
		hooks := slices.Concat(workers[0].history(), workers[1].history())
		rounds := nodetest.Sized(3, 1)
		for round := range rounds {
			c.Fill(jobs, 10)
			n := coordinatorOf(c, "g")
			if round == 1 {
				n.Restart(time.Second)
			} else {
				n.Kill()
				time.Sleep(time.Minute)
				n.Start()
			}
			c.Advance(time.Minute)
		}
		after, lag := describeGroup(t, client)
		if after.GetGeneration() != before.GetGeneration() || len(after.GetMembers()) != 2 || lag != 0 {
			t.Errorf("after the failovers the group is %v, want generation %d, two members and no lag", after, before.GetGeneration())
		}
		if now := slices.Concat(workers[0].history(), workers[1].history()); !slices.Equal(now, hooks) {
			t.Errorf("hooks = %q, want no more than %q", now, hooks)
		}
		wantHandled(t, 40*rounds, workers...)
	})
}

// Rows: G1, G3, B137, B145
func TestMemberThatIsCutOffStopsBeforeItsShardMoves(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 1), 1000)
		link := &cuttableLink{cluster: c}
		var last sdk.GroupRecord
		first := startWorker(t, c.SDK(sdk.Options{DialContext: link.dial}), "n/jobs", sdk.GroupOptions{SessionTimeout: 5 * time.Second},
			func(w *worker, r sdk.GroupRecord) {
				w.with(func() { last = r })
				time.Sleep(100 * time.Millisecond)
			})
		time.Sleep(2 * time.Second)
		second := startWorker(t, c.SDK(sdk.Options{}), "n/jobs", sdk.GroupOptions{}, nil)
		link.cut(true)
		time.Sleep(20 * time.Second)
		link.cut(false)
		time.Sleep(20 * time.Second)
		var stale sdk.GroupRecord
		first.with(func() { stale = last })
		if err := first.group.Commit(t.Context(), stale); !errors.Is(err, sdk.ErrNotAssigned) {
			t.Errorf("the commit of the expired member returned %v, want ErrNotAssigned", err)
		}
		if g, lag := describeGroup(t, c.SDK(sdk.Options{})); len(g.GetMembers()) != 2 || lag != 0 {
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 2), 5)
		client, resume := c.SDK(sdk.Options{}), make(chan struct{})
		stuck := startWorker(t, client, "n/jobs", sdk.GroupOptions{ReleaseTimeout: time.Minute}, func(*worker, sdk.GroupRecord) { <-resume })
		time.Sleep(2 * time.Minute) // A slow record alone removes no member.
		other := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(55 * time.Second)
		wantHandled(t, 0, other)
		time.Sleep(30 * time.Second)
		wantHandled(t, 10, other)
		close(resume)
		c.Eventually("the slow worker has joined again", func() bool { return stuck.shards() > 0 })
		c.Settle()
		if all, _ := handled(stuck); all != 1 || stuck.shards() != 1 {
			t.Errorf("the slow worker got %d records and owns %d shards, want 1 of each", all, stuck.shards())
		}
	})
}

// Rows: B140
func TestOnlyProcessedRecordsAreCommitted(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 1), 10)
		client := c.SDK(sdk.Options{})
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		jobs, client := c.Create("n/jobs", 1), c.SDK(sdk.Options{})
		c.Fill(jobs, 10)
		run := func() *worker {
			w := startWorker(t, client, "n/jobs", sdk.GroupOptions{Start: sdk.FromTail(), SkipTrimmed: true}, nil)
			c.Settle()
			w.stop()
			return w
		}
		wantHandled(t, 0, run())
		c.Fill(jobs, 10)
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
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		jobs, other := c.Create("n/jobs", 3), c.Create("n/other", 1)
		c.Fill(jobs, 10)
		client, link := c.SDK(sdk.Options{}), &cuttableLink{cluster: c}
		only := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		both := startWorker(t, client, "n/jobs", sdk.GroupOptions{MoreStreams: []string{"n/other"}}, nil)
		silent := startWorker(t, c.SDK(sdk.Options{DialContext: link.dial}), "n/jobs", sdk.GroupOptions{SessionTimeout: 30 * time.Minute}, nil)
		c.Advance(5 * time.Second)
		link.cut(true) // This member stays silent, but does not expire.
		defer link.cut(false)

		down := coordinatorOf(c, "g")
		down.Kill()
		c.Advance(30 * time.Second)
		c.Delete(jobs[0])
		again := c.Create("n/jobs", 2)
		down.Start()
		for _, broker := range c.Nodes {
			if g, err := broker.SDK().DescribeGroup(t.Context(), "g", "n/jobs"); !errors.Is(err, sdk.ErrNotFound) {
				t.Errorf("broker %s describes the group in the new stream as %v, %v, want ErrNotFound", broker.ID, g, err)
			}
		}
		c.Fill(again, 3)
		c.Fill(other, 1)
		c.Advance(30 * time.Second)
		wantHandled(t, 31, only, both, silent)
		for _, w := range []*worker{only, both} {
			w.with(func() {
				if len(w.errs) != 1 || !errors.Is(w.errs[0], sdk.ErrStreamDeleted) {
					t.Errorf("a worker got the errors %v, want one ErrStreamDeleted", w.errs)
				}
			})
		}
		fresh := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		c.Settle()
		wantHandled(t, 6, fresh)
	})
}

// Rows: G5
func TestIdleGroupHibernatesAndDescribingItWakesNothing(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=10s"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		jobs, client := c.Create("n/jobs", 2), c.SDK(sdk.Options{})
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(time.Minute)
		w.stop()
		if got, want := w.history(), []string{"assigned 2", "revoked 2"}; !slices.Equal(got, want) {
			t.Errorf("hooks = %q, want %q", got, want)
		}
		c.Fill(jobs, 4)
		held := func() (n int) {
			for _, node := range c.Nodes {
				n += node.Broker.Condition().Shards
			}
			return n
		}
		c.Within(5*time.Minute, "all shards hibernate", func() bool { return held() == 0 })
		c.Settle()
		for _, broker := range c.Nodes {
			client := broker.SDK()
			if _, lag := describeGroup(t, client); lag != 8 {
				t.Errorf("lag = %d, want 8", lag)
			}
			for g, err := range client.Groups(t.Context(), "") {
				if err != nil || g.GetName() != "n/g" {
					t.Errorf("the list has %v, %v, want only n/g", g, err)
				}
			}
			c.Settle()
			if held() != 0 {
				t.Fatalf("after asking broker %s the brokers hold %d replicas, want none", broker.ID, held())
			}
		}
		if n, err := client.DeleteGroup(t.Context(), "n/g"); n != 2 || err != nil {
			t.Errorf("DeleteGroup = %d, %v, want 2 positions", n, err)
		}
		if _, err := client.DescribeGroup(t.Context(), "n/g"); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("describing the deleted group returned %v, want ErrNotFound", err)
		}
	})
}

// Rows: G3
func TestGroupWithMembersIsNeitherResetNorDeleted(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 3), 5)
		client := c.SDK(sdk.Options{})
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		c.Settle()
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
			c.Settle()
			w.stop()
			wantHandled(t, want, w)
			if _, err := client.DeleteGroup(t.Context(), "g", "n/jobs"); err != nil {
				t.Fatal(err)
			}
		}
	})
}
