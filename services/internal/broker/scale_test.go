package broker_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// putStreams creates streams with the record "first" through one broker.
func putStreams(c *nodetest.Cluster, via *nodetest.Node, count int) (ids []meta.ShardID) {
	for i := range count {
		name := fmt.Sprint("users/u", i)
		response, body, err := via.Client.Do(c.Context(), "PUT", "/v1/stream/"+name, http.Header{"Content-Type": {"text/plain"}}, []byte("first"))
		if err != nil || response.StatusCode != http.StatusCreated {
			c.T.Fatalf("creating %s: %v %s", name, err, body)
		}
		ids = append(ids, c.Shard(name, 0))
	}
	return ids
}

func TestAWrittenStreamIsCreatedWithItsLeaderAndLeadersStaySpread(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--auto-create"}}, func(t *testing.T, c *nodetest.Cluster) {
		via := c.Nodes[0]
		ids := putStreams(c, via, 450)
		for _, id := range ids {
			stream, err := via.Catalog.Stream(t.Context(), id.Stream)
			c.Must(err)
			if row, err := via.Catalog.Shard(t.Context(), id); err != nil || row.Revision != stream.Revision || len(row.Members) != 3 {
				t.Fatalf("row = %+v, %v, want three members at the stream's revision %d", row, err, stream.Revision)
			}
		}
		if led := via.Broker.Leading(); led > len(ids)*45/100 {
			t.Errorf("the broker that created %d streams leads %d, want about a third", len(ids), led)
		}
	})
}

func TestARestartLeavesMostIdleShardsAloneAndAllStayWritable(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		var ids []meta.ShardID
		for i := range nodetest.Sized(15, 1) {
			ids = append(ids, c.Create(fmt.Sprint("logs/s", i), 256)...)
		}
		c.Fill(ids, 1)
		n := c.Nodes[1]
		led := func() []meta.ShardID {
			return slices.DeleteFunc(slices.Clone(ids), func(id meta.ShardID) bool { return c.Leader(id) != n })
		}
		c.Advance(time.Minute)
		before := led()
		active := before[len(before)-1]
		c.Append(active, "recent")
		n.Restart(0)
		if kept := led(); len(kept) == 0 && len(before) > 1024 || slices.Contains(kept, active) {
			t.Errorf("the broker keeps %d of %d leaderships, want some, but not that of the active shard", len(kept), len(before))
		}
		c.AwaitHealthy()
		c.Nodes[2].Kill() // Every quorum now needs the restarted broker, which most leaders have not been told of.
		for i := 0; i < len(ids); i += 64 {
			c.Append(ids[i], "after")
			if got := c.Read(ids[i], 0); len(got) < 2 || got[len(got)-1] != "after" {
				t.Fatalf("%s holds %q, want its first record and the new one", ids[i], got)
			}
		}
	})
}

func TestTheLeastRecentlyUsedShardsHibernateAboveTheLimit(t *testing.T) {
	const limit = 20
	for _, restart := range []bool{false, true} {
		flags := []string{"--auto-create", fmt.Sprint("--open-shards=", limit)}
		nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
			ids := putStreams(c, c.Any(), nodetest.Sized(320, 60))
			if restart {
				c.Kill()
				c.Start()
			}
			for range 40 {
				c.Append(ids[0], "in use")
				if time.Sleep(time.Second); c.Hibernates(ids[0]) {
					t.Fatal("a shard that is in use hibernates")
				}
			}
			for _, n := range c.Nodes {
				timers, _ := n.Broker.Archiver().Timers()
				if held := n.Broker.Condition().Shards; held > limit || held < limit/2 || timers > 100 {
					t.Errorf("restart %t: broker %s has %d shards and %d timers, want about %d", restart, n.ID, held, timers, limit)
				}
			}
			for _, id := range ids[1:] {
				c.Holds(id, "first")
			}
		})
	}
}

func TestCreationDoesNotWaitForShardsThatCannotHibernate(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--auto-create", "--open-shards=20"}}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("logs/many", 60), 1)
		end := c.BucketOutage()
		time.Sleep(20 * time.Second)
		began := time.Now()
		putStreams(c, c.Any(), 10)
		if waited := time.Since(began); waited > 10*time.Second {
			t.Errorf("10 creations waited %v on the simulated clock, want no wait for hibernation", waited)
		}
		end()
		c.Within(5*time.Minute, "the excess hibernates", func() bool { return c.Any().Broker.Condition().Shards <= 20 })
	})
}

func TestShardsThatHibernateOneAfterAnotherNeedOneSliceEach(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{"--auto-create", "--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		var ids []meta.ShardID
		for i := range 20 {
			ids = append(ids, c.Create(fmt.Sprint("logs/s", i), 1)...)
			c.Append(ids[i], "first")
			time.Sleep(time.Second)
		}
		c.AwaitHibernation(ids...)
		if got := c.Any().Scrape()["varve_archive_slices_total"]; got < 20 || got > 25 {
			t.Errorf("%d shards needed %.0f slices, want about one each", len(ids), got)
		}
		for _, id := range ids {
			c.Holds(id, "first")
		}
	})
}
