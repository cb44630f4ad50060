package feature_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file checks that groups and ordered queues never wait for ever after a growth.

func awaitGroupReads(t *testing.T, c *nodetest.Cluster, want int64) {
	t.Helper()
	var handled atomic.Int64
	startWorker(t, c.SDK(sdk.Options{}), grownStream, sdk.GroupOptions{}, func(*worker, sdk.GroupRecord) { handled.Add(1) })
	c.Within(time.Minute, fmt.Sprintf("the group has received %d records", want), func() bool { return handled.Load() == want })
}

func TestAGroupPassesAGrowthBetweenLargeBatches(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		large := strings.Repeat("x", 900<<10)
		old := c.Create(grownStream, 2)[0]
		c.Append(old, large)
		c.Advance(time.Second)
		c.Grow(grownStream, 3)
		for range 3 {
			c.Advance(time.Second)
			c.Append(old, large)
		}
		awaitGroupReads(t, c, 4)
	})
}

func TestAGroupPassesAGrowthAfterAHibernation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		old := c.Create(grownStream, 2)[1]
		c.Append(old, "archived")
		c.Advance(3 * time.Minute)
		c.AwaitHibernation(old)
		added := c.Grow(grownStream, 3)[2]
		c.Advance(time.Second)
		c.Append(old, "in the log")
		c.Append(added, "in the added shard")
		awaitGroupReads(t, c, 3)
	})
}

func TestAGroupPassesAGrowthWhileTheOldShardsHibernate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		old := c.Create(grownStream, 1)[0]
		c.Append(old, "archived")
		c.Commit(old, "g", 1)
		c.Advance(3 * time.Minute)
		c.AwaitHibernation(old)
		c.Append(c.Grow(grownStream, 2)[1], "in the added shard")
		c.Advance(3 * time.Minute)
		c.AwaitHibernation(old)
		if !memberFetches(c, old) {
			t.Error("the member gets no record, although the older ones are finished")
		}
	})
}

// memberFetches reports whether a member of the group g gets a record from the shard 1 of a stream.
func memberFetches(c *nodetest.Cluster, old meta.ShardID) bool {
	request := fmt.Sprintf(`{"stream": %q, "cursor": "%d:", "shards": [1], "wait": "3s", "reader": {"group": "n/g", "member": "m"}}`, old.Stream, old.Incarnation)
	_, answer := c.Any().CallJSON("WholeStreamService/Fetch", request)
	return strings.Contains(answer, "records")
}

func appendKeyed(c *nodetest.Cluster, id meta.ShardID, key string) {
	c.T.Helper()
	c.AppendBatch(id, nodetest.Encode(c.T, batch.None, batch.Record{Key: []byte(key), Value: []byte("value")}))
}

func TestAGroupPassesAGrowthWhoseLateRecordIsTrimmed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		key := "k"
		for batch.ShardOf([]byte(key), 2) != 1 {
			key += "k"
		}
		old := c.Create(grownStream, 1)[0]
		c.Commit(old, "g", 0)
		added := c.Grow(grownStream, 2)[1]
		for _, id := range []meta.ShardID{old, added} {
			c.Advance(time.Second)
			appendKeyed(c, id, key)
		}
		if memberFetches(c, old) {
			t.Fatal("the member gets a record before the older one of its key is finished")
		}
		c.Must(errorOf(c.Any().SDK().Trim(c.Context(), sdk.Shard{Stream: grownStream}, 1)))
		if !memberFetches(c, old) {
			t.Error("the member still waits for a record that is trimmed")
		}
	})
}

func TestAnOrderedQueuePassesGrowthsThatASlowClockHasDated(t *testing.T) {
	offset := new(atomic.Int64)
	offset.Store(int64(20 * time.Second))
	firstIsFast := func(n *nodetest.Node, o *node.Options) {
		if n.ID == "a" {
			nodetest.ShiftedClocks(offset)(n, o)
		}
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: firstIsFast}, func(t *testing.T, c *nodetest.Cluster) {
		fast, slow := c.Node("a"), c.Node("b")
		c.CreateNamespace("n")
		first := c.LedBy(slow, grownStream)
		c.Must(errorOf(fast.SDK().GrowStream(c.Context(), grownStream, 2, 0)))
		second := c.Shard(grownStream, 1)
		c.Append(second, "without a key")
		c.Lead(slow, second)
		appendKeyed(c, second, "a")
		c.Must(errorOf(slow.SDK().GrowStream(c.Context(), grownStream, 3, 0)))
		c.Advance(time.Second)
		appendKeyed(c, first, "b")
		q := slow.SDK().Queue(grownStream, "workers")
		c.Must(errorOf(q.Configure(c.Context(), sdk.QueueSettings{Ordered: true})))
		finished := 0
		c.Within(time.Minute, "the queue has delivered all jobs", func() bool {
			jobs, err := q.Receive(c.Context(), 10, time.Second)
			c.Must(err)
			for _, job := range jobs {
				c.Must(job.Ack(c.Context()))
			}
			finished += len(jobs)
			return finished == 4
		})
	})
}
