package edge_test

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
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/group"
	"github.com/varve-io/varve/services/servicetest"
)

// Rows: G2
func TestGroupSurvivesTheTrimAndHibernationOfItsLog(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		c.createJobs("jobs", 64)
		ctx, streams := t.Context(), []string{"n/jobs"}
		client := varvev1connect.NewConsumerServiceClient(c.http(), "http://a:1")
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
		before, _ := describeGroup(t, c.dial(allBrokers))
		n := c.coordinatorOf("g")
		log, err := n.Catalog.Stream(ctx, meta.InternalStream("groups"))
		if err != nil {
			t.Fatal(err)
		}
		if ends, err := n.Broker.Ends(ctx, log.Shard(group.Name{Group: "g"}.Partition())); err != nil || ends.Start == 0 {
			t.Fatalf("the log has the ends %+v, %v, want it trimmed", ends, err)
		}
		c.restart(n, time.Second)
		if after, _ := describeGroup(t, c.dial(allBrokers)); after.GetGeneration() != before.GetGeneration() || len(after.GetMembers()) != 3 {
			t.Errorf("after a failover the group has generation %d and %d members, want %d and 3", after.GetGeneration(), len(after.GetMembers()), before.GetGeneration())
		}
		time.Sleep(5 * time.Minute)
		for _, node := range c.Nodes {
			if g, _ := describeGroup(t, c.dial(string(node.ID)+":1")); len(g.GetMembers()) != 0 || node.Broker.Condition().Shards != 0 {
				t.Errorf("broker %s reports %d members and holds %d shards, want none", node.ID, len(g.GetMembers()), node.Broker.Condition().Shards)
			}
		}
	}, func(_ int, o *servicetest.Options) { o.Sleep = time.Minute })
}

func TestQueueCannotHaveMembers(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		shard, client := c.createJobs("jobs", 3).Shard(2), c.dial(allBrokers)
		if err := c.Do(t.Context(), func(b *broker.Broker) error {
			_, err := b.Commit(t.Context(), shard, broker.Commit{Group: "g", Queue: entry.QueueSettings{LeaseMillis: 1000, MaxAttempts: 1, MaxUnfinished: 1}})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil)
		time.Sleep(5 * time.Second)
		w.stop()
		if len(w.errs) != 1 || !errors.Is(w.errs[0], sdk.ErrGroupInUse) || len(w.hooks) > 0 {
			t.Errorf("the worker got the errors %v and the hooks %q, want one ErrGroupInUse and none", w.errs, w.hooks)
		}
	})
}

// Compressed batches take another path through the member than plain ones.
func TestGroupResumesInsideACompressedBatch(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		jobs, client := c.createJobs("jobs", 1), c.dial(allBrokers)
		for _, compression := range []batch.Compression{batch.Zstd, batch.None, batch.Zstd} {
			records := slices.Repeat([]batch.Record{{Value: make([]byte, 100), Time: 1}}, 100)
			if _, err := c.Send(t.Context(), jobs.Shard(0), broker.Append{Batch: encode(t, compression, records...)}); err != nil {
				t.Fatal(err)
			}
		}
		var workers []*worker
		for range 5 {
			w := startWorker(t, client, "n/jobs", sdk.GroupOptions{}, taking(time.Second))
			time.Sleep(70 * time.Second)
			w.stop()
			workers = append(workers, w)
		}
		wantHandled(t, 300, workers...)
	})
}
