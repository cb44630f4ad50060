package server_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestProducersUseTheShardsThatAStreamGains(t *testing.T) {
	for name, o := range map[string]sdk.ProducerOptions{
		"a link":         {},
		"a call":         {Ack: sdk.AckArchive},
		"not idempotent": {NotIdempotent: true},
		"an idle one":    {IdleTimeout: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				ctx := c.Context()
				c.Create("n/s", 1)
				p := c.SDK(sdk.Options{}).Producer("n/s", o)
				put := func(i int) (key []byte, at sdk.Position) {
					key = fmt.Append(nil, i)
					at, err := p.Append(ctx, sdk.Record{Key: key})
					if err != nil {
						t.Fatalf("append %d: %v", i, err)
					}
					return key, at
				}
				for _, shards := range []uint32{2, 4} {
					for i := range 8 {
						put(i)
					}
					c.Grow("n/s", shards)
					c.Settle()
					put(0) // Its answer has the new number.
					for i := range 8 {
						if key, at := put(i); at.Shard != batch.ShardOf(key, int(shards)) {
							t.Errorf("key %s went to shard %d of %d, want %d", key, at.Shard, shards, batch.ShardOf(key, int(shards)))
						}
					}
				}
				if err := p.Close(ctx); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestAProducerCanNameANewShardAtOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := c.Context()
		c.Create("n/s", 1)
		p := c.SDK(sdk.Options{}).Producer("n/s", sdk.ProducerOptions{Partitioner: sdk.ByRecordShard})
		if _, err := p.Append(ctx, sdk.Record{}); err != nil {
			t.Fatal(err)
		}
		c.Grow("n/s", meta.ShardLimit)
		synctest.Wait()
		if at, err := p.Append(ctx, sdk.Record{Shard: 255}); err != nil || at.Shard != 255 {
			t.Errorf("append to shard 255 = %+v, %v, want it stored", at, err)
		}
		if _, err := p.Append(ctx, sdk.Record{Shard: 256}); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("append to shard 256: error = %v, want invalid", err)
		}
	})
}

func TestAReadAddsTheShardsThatAStreamGains(t *testing.T) {
	for _, shards := range []uint32{1, 2} {
		t.Run(fmt.Sprint(shards, " at first"), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				ctx, ids := c.Context(), c.Create("n/s", shards)
				c.Fill(ids, 1) // These are before the tail.
				reader, got := c.SDK(sdk.Options{}), make(chan []string)
				var read atomic.Int64
				go func() {
					var values []string
					for r, err := range reader.Tail(ctx, "n/s", sdk.Limit(7)) {
						if err != nil {
							t.Error(err)
						}
						values = append(values, string(r.Value))
						read.Add(1)
					}
					got <- values
				}()
				c.Settle()
				var want []string
				for _, more := range []uint32{3, 4} {
					ids = c.Grow("n/s", more)
					for shard := range more {
						want = append(want, fmt.Sprint(shard, " of ", more))
						c.Append(ids[shard], want[len(want)-1])
					}
					c.Within(20*time.Second, "the reader has all records", func() bool { return int(read.Load()) == len(want) })
				}
				values := <-got
				slices.Sort(values)
				if slices.Sort(want); !slices.Equal(values, want) {
					t.Errorf("records = %q, want %q", values, want)
				}
			})
		})
	}
}

func TestALargeStreamIsReadWholeAndRefusedToClientsWithALowerLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		const shards = meta.MaxShards + 1
		ctx := c.Context()
		c.Create("n/s", shards)
		client := c.SDK(sdk.Options{})
		if _, err := client.Producer("n/s", sdk.ProducerOptions{Shard: new(uint32(shards - 1))}).Append(ctx, sdk.Record{}); err != nil {
			t.Fatal(err)
		}
		var from []uint32
		for r, err := range client.Read(ctx, "n/s", sdk.FromStart()) {
			if from = append(from, r.Shard); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(from, []uint32{shards - 1}) {
			t.Errorf("shards of the records = %v, want only %d", from, shards-1)
		}

		reads, err := c.Any().Client.Streams.ReadSession(ctx, limitedRead("n/s", meta.MaxShards))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = reads.Close() }()
		reads.Receive()
		appends, err := c.Any().Client.Streams.AppendSession(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_ = appends.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "n/s"}}) // Receive has the error.
		_, opening := appends.Receive()
		_, _ = appends.CloseRequest(), appends.CloseResponse()
		for _, err := range []error{reads.Err(), opening} {
			if d := nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT); d.GetRetryable() || !strings.Contains(d.GetMessage(), "supports only 64: upgrade") {
				t.Errorf("refusal = %v, want a final one that says to upgrade", d)
			}
		}
	})
}

// limitedRead follows a stream for a client that supports only some number of shards.
func limitedRead(stream string, maxShards uint32) *varvev1.ReadSessionRequest {
	return &varvev1.ReadSessionRequest{
		Read:      &varvev1.ReadRequest{Stream: stream, Follow: true},
		Heartbeat: durationpb.New(time.Second),
		MaxShards: maxShards,
	}
}

func TestAReadEndsWhenItsStreamOutgrowsTheClientsLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("n/s", 1)
		c.Create("n/other", 1)
		c.Fill(ids, 1)
		streams := c.Leader(ids[0]).Client.Streams
		reads, err := streams.ReadSession(c.Context(), limitedRead("n/s", 1))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = reads.Close() }()
		c.Grow("n/other", 2)
		for range 3 {
			if !reads.Receive() {
				t.Fatalf("the read ended after another stream grew: %v", reads.Err())
			}
		}
		c.Grow("n/s", 2)
		for reads.Receive() {
		}
		if d := nodetest.Refused(t, reads.Err(), varvev1.Reason_REASON_INVALID_ARGUMENT); !strings.Contains(d.GetMessage(), "has 2 shards, but this client supports only 1") {
			t.Errorf("refusal = %v, want one that names the limit", d)
		}
	})
}

func TestABrokerThatHasNotHeardOfAGrowthServesTheNewShards(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Tune: nodetest.LateWatches("c", "grown", time.Hour)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, ids := c.Context(), c.Create("n/s", 1)
		streams, groups := c.Nodes[2].Client.Streams, c.Nodes[2].Client.Groups
		consumers := c.Nodes[2].Client.Consumers
		calls := map[string]func(shard uint32) error{
			"Append": func(shard uint32) error {
				_, err := streams.Append(ctx, &varvev1.AppendRequest{Stream: "n/s", Shard: &shard, Records: []*varvev1.Record{{Value: []byte("v")}}})
				return err
			},
			"CheckTail": func(shard uint32) error {
				_, err := streams.CheckTail(ctx, &varvev1.CheckTailRequest{Stream: "n/s", Shard: shard})
				return err
			},
			"CommitPositions": func(shard uint32) error {
				_, err := groups.CommitPositions(ctx, &varvev1.CommitPositionsRequest{Stream: "n/s", Group: "g", Commits: []*varvev1.PositionCommit{{Shard: shard, Position: &varvev1.PositionCommit_Offset{}}}})
				return err
			},
			"GetProgress": func(shard uint32) error {
				_, err := consumers.GetProgress(ctx, &varvev1.GetProgressRequest{Stream: "n/s", Incarnation: new(uint64(ids[0].Incarnation)), Group: "n/g", Shards: []uint32{shard}})
				return err
			},
		}
		for _, name := range slices.Sorted(maps.Keys(calls)) {
			if _, err := c.Nodes[2].Broker.Streams().Load(ctx, ids[0].Stream); err != nil {
				t.Fatal(err)
			}
			ids = c.Grow("n/s", uint32(len(ids))+1)
			if err := calls[name](uint32(len(ids)) - 1); err != nil {
				t.Errorf("%s on the new shard: %v", name, err)
			}
			nodetest.Refused(t, calls[name](uint32(len(ids))), varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
	})
}

// growsOnRange calls a function once, just before the rows of a stream's shards are listed.
type growsOnRange struct {
	node.CatalogStore
	grow *atomic.Pointer[func()]
}

func (g growsOnRange) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if strings.HasPrefix(r.Prefix, "shards/n/s/") {
		if grow := g.grow.Swap(nil); grow != nil {
			(*grow)()
		}
	}
	return g.CatalogStore.Range(ctx, r)
}

func TestStatsOfAStreamThatGrowsWhileTheyAreRead(t *testing.T) {
	var grow atomic.Pointer[func()]
	tune := func(_ *nodetest.Node, o *node.Options) { o.KV = growsOnRange{o.KV.(node.CatalogStore), &grow} }
	options := nodetest.Options{Brokers: 3, Tune: tune}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("n/s", 1)
		grow.Store(new(func() {
			if _, err := c.Nodes[0].Catalog.Streams().Grow(t.Context(), catalog.GrowStream{Name: ids[0].Stream, Shards: 4}); err != nil {
				t.Error(err)
			}
		}))
		stats, err := c.Nodes[0].Client.Stats.GetStreamStats(t.Context(), &varvev1.GetStreamStatsRequest{Stream: "n/s"})
		if err != nil || grow.Load() != nil || len(stats.GetStats().GetShards()) != 1 {
			t.Errorf("stats = %v, %v, want those of the one shard that the stream had at first", stats, err)
		}
	})
}

func TestAGrowthExpiresOnlyItsStreamInTheCaches(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ids, cache := c.Create("n/s", 1), c.Nodes[2].Broker.Streams()
		grown, err := cache.Load(t.Context(), ids[0].Stream)
		other, otherErr := cache.Load(t.Context(), c.Create("n/other", 1)[0].Stream)
		if err != nil || otherErr != nil {
			t.Fatal(err, otherErr)
		}
		c.Grow("n/s", 2)
		c.Settle()
		if a, b := cache.MayHaveGrown(&grown), cache.MayHaveGrown(&other); !a || b {
			t.Errorf("expired: the grown stream %t and another %t, want true and false", a, b)
		}
	})
}
