package feature_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: G2
func TestGroupSurvivesTheTrimAndHibernationOfItsLog(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=10s"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/jobs", 64)
		ctx, streams := t.Context(), []string{"n/jobs"}
		client := c.Nodes[0].Client.Consumers
		for i := range 30 {
			id := strings.Repeat("m", 64-i) // Long ids make the records large.
			_, err := client.JoinGroup(ctx, &varvev1.JoinGroupRequest{Group: "n/g", Streams: streams, Member: id})
			if err == nil && i >= 3 {
				_, err = client.LeaveGroup(ctx, &varvev1.LeaveGroupRequest{Group: "n/g", Streams: streams, Member: id})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		before, _ := describeGroup(t, c.SDK(sdk.Options{}))
		n := coordinatorOf(c, "g")
		log, err := n.Catalog.Stream(ctx, meta.InternalStream("groups"))
		if err != nil {
			t.Fatal(err)
		}
		if ends, err := n.Broker.Ends(ctx, log.Shard(group.Name{Group: "g"}.Partition())); err != nil || ends.Start == 0 {
			t.Fatalf("the log has the ends %+v, %v, want it trimmed", ends, err)
		}
		n.Restart(time.Second)
		if after, _ := describeGroup(t, c.SDK(sdk.Options{})); after.GetGeneration() != before.GetGeneration() || len(after.GetMembers()) != 3 {
			t.Errorf("after a failover the group has generation %d and %d members, want %d and 3", after.GetGeneration(), len(after.GetMembers()), before.GetGeneration())
		}
		c.Within(5*time.Minute, "all shards hibernate", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *nodetest.Node) bool { return n.Broker.Condition().Shards > 0 })
		})
		c.Settle()
		for _, node := range c.Nodes {
			if g, _ := describeGroup(t, node.SDK()); len(g.GetMembers()) != 0 || node.Broker.Condition().Shards != 0 {
				t.Errorf("broker %s reports %d members and holds %d shards, want none", node.ID, len(g.GetMembers()), node.Broker.Condition().Shards)
			}
		}
	})
}

func TestQueueCannotHaveMembers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		shard, client := c.Create("n/jobs", 3)[2], c.SDK(sdk.Options{})
		c.Append(shard, "job")
		settings := entry.QueueSettings{LeaseMillis: 1000, MaxAttempts: 1, MaxUnfinished: 1}
		if _, err := c.Leader(shard).Broker.Commit(t.Context(), shard, broker.Commit{Group: "g", Queue: settings}); err != nil {
			t.Fatal(err)
		}
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		c.Settle()
		w.stop()
		if len(w.errs) != 1 || !errors.Is(w.errs[0], sdk.ErrGroupInUse) || len(w.hooks) > 0 {
			t.Errorf("the worker got the errors %v and the hooks %q, want one ErrGroupInUse and none", w.errs, w.hooks)
		}
	})
}

// Compressed batches take another path through the member than plain ones.
func TestGroupResumesInsideACompressedBatch(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		jobs, client := c.Create("n/jobs", 1), c.SDK(sdk.Options{})
		for _, compression := range []batch.Compression{batch.Zstd, batch.None, batch.Zstd} {
			records := slices.Repeat([]batch.Record{{Value: make([]byte, 100), Time: 1}}, 100)
			c.AppendBatch(jobs[0], nodetest.Encode(t, compression, records...))
		}
		var workers []*worker
		for range 5 {
			w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, taking(50*time.Millisecond))
			time.Sleep(3500 * time.Millisecond)
			w.stop()
			workers = append(workers, w)
		}
		wantHandled(t, 300, workers...)
	})
}
