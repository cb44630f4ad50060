package server_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// sharesOf counts how many of the shards each broker holds and leads.
func sharesOf(c *nodetest.Cluster, ids []meta.ShardID) (held, led []int) {
	c.T.Helper()
	held, led = make([]int, len(c.Nodes)), make([]int, len(c.Nodes))
	for _, id := range ids {
		row, err := c.Any().Catalog.Shard(c.Context(), id)
		if err != nil {
			c.T.Fatal(err)
		}
		for i, n := range c.Nodes {
			if _, ok := row.Member(n.ID); ok {
				held[i]++
			}
			if row.Leader.Broker == n.ID {
				led[i]++
			}
		}
	}
	return held, led
}

func expectEvenShares(c *nodetest.Cluster, when string, sets ...[]meta.ShardID) {
	c.T.Helper()
	for _, ids := range sets {
		held, led := sharesOf(c, ids)
		if slices.Max(led)-slices.Min(led) > 1 || slices.Max(held)-slices.Min(held) > 2 {
			c.T.Fatalf("%s, the brokers hold %v and lead %v of %d shards, want even numbers", when, held, led, len(ids))
		}
	}
}

func rebalancingMoves(c *nodetest.Cluster) (moves float64) {
	for _, n := range c.Running() {
		metrics := n.Scrape()
		moves += metrics[`varve_rebalance_moves_total{kind="leader"}`] + metrics[`varve_rebalance_moves_total{kind="replica"}`]
	}
	return moves
}

// keepShardsBusy appends 32 KiB/s to each shard on average, in batches of varying size.
func keepShardsBusy(c *nodetest.Cluster, ids []meta.ShardID, period time.Duration) {
	const every = 5 * time.Second
	value := make([]byte, 200<<10)
	_, _ = rand.Read(value) // It never fails.
	for round := range int(period / every) {
		for i, id := range ids {
			size := (120 + (round+i)%5*20) << 10
			request := &varvev1.AppendRequest{Stream: id.Stream.String(), Shard: &id.Shard, Records: []*varvev1.Record{{Value: value[:size]}}}
			_, err := c.Any().Client.Streams.Append(c.Context(), request)
			if nodetest.Detail(err).GetReason() == varvev1.Reason_REASON_NOT_LEADER {
				continue // The append met a handover.
			}
			if err != nil {
				c.T.Fatalf("appending to %s: %v (%v)", id, err, nodetest.Detail(err))
			}
		}
		time.Sleep(every)
	}
}

func TestEachStreamStaysEven(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=5m"}}, func(t *testing.T, c *nodetest.Cluster) {
		var streams [][]meta.ShardID
		for i, shards := range []uint32{24, 12, 6, 5} {
			streams = append(streams, c.Create(fmt.Sprint("default/s", i), shards))
			c.Fill(streams[i], 1)
		}
		expectEvenShares(c, "after creation", streams...)

		c.NewNode().Start()
		c.Advance(40 * time.Second)
		expectEvenShares(c, "after a broker was added", streams...)

		c.Nodes[1].Restart(10 * time.Second)
		c.Advance(80 * time.Second)
		expectEvenShares(c, "after a broker returned", streams...)

		for _, name := range []string{"default/s2", "default/s3"} {
			grown := c.Grow(name, 8)
			c.Fill(grown, 1)
			expectEvenShares(c, "after growth", grown)
		}

		unused, used := streams[0][:11], streams[0][11:]
		for range 3 {
			c.Advance(100 * time.Second)
			c.Fill(used, 1)
		}
		c.AwaitHibernation(unused...)
		c.Fill(unused, 1)
		expectEvenShares(c, "after some shards woke", streams[0])
	})
}

// crowdOneBroker creates 24 shards, and returns four that one broker leads.
func crowdOneBroker(c *nodetest.Cluster, shardsPerStream int) (all, crowded []meta.ShardID) {
	for i := range 24 / shardsPerStream {
		all = append(all, c.Create(fmt.Sprint("default/s", i), uint32(shardsPerStream))...)
	}
	c.Fill(all, 1)
	_, led := sharesOf(c, all)
	most := c.Nodes[slices.Index(led, slices.Max(led))]
	return all, slices.DeleteFunc(slices.Clone(all), func(id meta.ShardID) bool { return c.Leader(id) != most })[:4]
}

func TestAnAddedBrokerTakesBusyShards(t *testing.T) {
	for _, shardsPerStream := range []int{1, 24} {
		nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
			all, busy := crowdOneBroker(c, shardsPerStream)
			keepShardsBusy(c, busy, 20*time.Second)
			c.NewNode().Start()
			keepShardsBusy(c, busy, 30*time.Second)
			expectEvenShares(c, "after a broker was added", all, busy)
		})
	}
}

func TestBusyShardsAreSpreadOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		all, busy := crowdOneBroker(c, 24)
		keepShardsBusy(c, busy, 30*time.Second)
		c.Advance(45 * time.Second)
		keepShardsBusy(c, busy, 90*time.Second)
		if moves := rebalancingMoves(c); moves > 0 {
			t.Fatalf("bursts caused %v moves, want none", moves)
		}
		keepShardsBusy(c, busy, 75*time.Second)
		expectEvenShares(c, "under lasting load", all, busy)

		// One broker still leads two of the four, so the next controller finds the traffic uneven too.
		endElection := kvstore.Transaction{Then: []kvstore.Op{{Key: "controller", Delete: true}}}
		if _, err := c.KV.Commit(c.Context(), endElection); err != nil {
			t.Fatal(err)
		}
		keepShardsBusy(c, busy, 3*time.Minute)
		if moves := rebalancingMoves(c); moves != 4 {
			t.Errorf("%v moves were made, want two of busy shards and two of idle ones", moves)
		}
	})
}

func TestABrokerThatReportsNoLoadGetsItsShare(t *testing.T) {
	withoutLoad := func(_ *nodetest.Node, o *node.Options) {
		o.WrapHandler = func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == peerpb.LoadPeerServiceGetShardLoadProcedure {
					http.NotFound(w, r)
					return
				}
				next.ServeHTTP(w, r)
			})
		}
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: withoutLoad}, func(t *testing.T, c *nodetest.Cluster) {
		all, busy := crowdOneBroker(c, 24)
		c.NewNode().Start()
		keepShardsBusy(c, busy, 30*time.Second)
		expectEvenShares(c, "after a broker was added", all)
	})
}
