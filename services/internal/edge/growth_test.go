package edge_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/servicetest"
)

// grow adds shards through broker "a".
func (c *cluster) grow(row catalog.StreamRow, shards uint32) catalog.StreamRow {
	c.t.Helper()
	st, err := c.dial("a").GrowStream(c.t.Context(), row.Name.String(), shards, 0)
	if err != nil || st.GetShards() != shards {
		c.t.Fatalf("GrowStream = %v, %v, want %d shards", st, err, shards)
	}
	row.Shards = shards
	return row
}

// growthContext ends a test that waits in vain.
func growthContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestProducersUseTheShardsThatAStreamGains(t *testing.T) {
	for name, o := range map[string]sdk.ProducerOptions{
		"a link":         {},
		"a call":         {Ack: sdk.AckArchive},
		"not idempotent": {NotIdempotent: true},
		"an idle one":    {IdleTimeout: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			groupCluster(t, func(t *testing.T, c *cluster) {
				ctx, row := growthContext(t), c.createJobs("s", 1)
				p := c.dial(allBrokers).Producer("n/s", o)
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
					c.grow(row, shards)
					time.Sleep(time.Second)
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
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, row := growthContext(t), c.createJobs("s", 1)
		p := c.dial(allBrokers).Producer("n/s", sdk.ProducerOptions{Partitioner: sdk.ByRecordShard})
		if _, err := p.Append(ctx, sdk.Record{}); err != nil {
			t.Fatal(err)
		}
		c.grow(row, meta.ShardLimit)
		time.Sleep(time.Millisecond)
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
			groupCluster(t, func(t *testing.T, c *cluster) {
				ctx, row := growthContext(t), c.createJobs("s", shards)
				c.addJobs(row, 1) // These are before the tail.
				reader, got := c.dial(allBrokers), make(chan []string)
				go func() {
					var values []string
					for r, err := range reader.Tail(ctx, "n/s", sdk.Limit(7)) {
						if err != nil {
							t.Error(err)
						}
						values = append(values, string(r.Value))
					}
					got <- values
				}()
				time.Sleep(time.Second)
				var want []string
				for _, more := range []uint32{3, 4} {
					row = c.grow(row, more)
					for shard := range more {
						want = append(want, fmt.Sprint(shard, " of ", more))
						c.Append(row.Shard(shard), want[len(want)-1])
					}
					time.Sleep(20 * time.Second)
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

func TestALargeStreamIsReadWholeAndRefusedToOldClients(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		const shards = meta.MaxShards + 1
		ctx := growthContext(t)
		w.make("n/s", shards)
		client, err := sdk.Dial(w.url, sdk.Options{DialContext: w.dial})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = client.Close() }()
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

		reads, err := w.streams.ReadSession(ctx, firstReleaseRead("n/s"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = reads.Close() }()
		reads.Receive()
		appends, err := w.streams.AppendSession(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_ = appends.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "n/s"}}) // Receive has the error.
		_, opening := appends.Receive()
		_, _ = appends.CloseRequest(), appends.CloseResponse()
		for _, err := range []error{reads.Err(), opening} {
			if d := refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT); d.GetRetryable() || !strings.Contains(d.GetMessage(), "supports only 64: upgrade") {
				t.Errorf("refusal = %v, want a final one that says to upgrade", d)
			}
		}
	})
}

// firstReleaseRead is the request with which the SDK of the first release follows a stream.
func firstReleaseRead(stream string) *varvev1.ReadSessionRequest {
	return &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: stream, Follow: true, Format: varvev1.Format_FORMAT_BATCHES}, Heartbeat: durationpb.New(time.Second)}
}

func TestAnOldClientsReadEndsOnlyWhenItsStreamGrows(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		row, other := c.createJobs("s", 1), c.createJobs("other", 1)
		c.addJobs(row, 1)
		streams := varvev1connect.NewStreamServiceClient(c.http(), "http://"+string(c.Leader(row.Shard(0)).ID))
		reads, err := streams.ReadSession(growthContext(t), firstReleaseRead("n/s"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = reads.Close() }()
		c.grow(other, 2)
		for range 3 {
			if !reads.Receive() {
				t.Fatalf("the read ended after another stream grew: %v", reads.Err())
			}
		}
		c.grow(row, 2)
		for reads.Receive() {
		}
		if d := refused(t, reads.Err(), varvev1.Reason_REASON_INVALID_ARGUMENT); !strings.Contains(d.GetMessage(), "grew from 1 to 2 shards") {
			t.Errorf("refusal = %v, want one that names the growth", d)
		}
	})
}

func TestABrokerThatHasNotHeardOfAGrowthServesTheNewShards(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, row, h := growthContext(t), c.createJobs("s", 1), c.http()
		streams, groups := varvev1connect.NewStreamServiceClient(h, "http://c"), varvev1connect.NewGroupServiceClient(h, "http://c")
		consumers := varvev1connect.NewConsumerServiceClient(h, "http://c")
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
				_, err := consumers.GetProgress(ctx, &varvev1.GetProgressRequest{Stream: "n/s", Incarnation: new(uint64(row.Incarnation)), Group: "n/g", Shards: []uint32{shard}})
				return err
			},
		}
		for _, name := range slices.Sorted(maps.Keys(calls)) {
			if _, err := c.Nodes[2].Broker.Streams().Load(ctx, row.Name); err != nil {
				t.Fatal(err)
			}
			row = c.grow(row, row.Shards+1)
			if err := calls[name](row.Shards - 1); err != nil {
				t.Errorf("%s on the new shard: %v", name, err)
			}
			refused(t, calls[name](row.Shards), varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
	}, func(i int, o *servicetest.Options) {
		if i == 2 {
			o.KV = deafToGrowth{o.KV}
		}
	})
}

// deafToGrowth is a catalog whose watch reports a growth an hour late.
type deafToGrowth struct{ catalog.KV }

func (d deafToGrowth) Watch(ctx context.Context, prefix string, from catalog.Revision) catalog.Watch {
	if prefix == "grown" {
		return slowKV{d.KV, time.Hour}.Watch(ctx, prefix, from)
	}
	return d.KV.Watch(ctx, prefix, from)
}

func TestAGroupReadsTheShardsThatAStreamGains(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		row := c.createJobs("s", 1)
		c.addJobs(row, 1)
		seen := map[uint32]bool{}
		for r, err := range c.dial(allBrokers).Group("n/s", "g").Records(growthContext(t)) {
			if err != nil {
				t.Fatal(err)
			}
			if len(seen) == 0 {
				row = c.grow(row, 3)
				c.addJobs(row, 1)
			}
			if seen[r.Shard] = true; len(seen) == 3 {
				break
			}
		}
		if len(seen) != 3 {
			t.Errorf("shards with records = %v, want all three", seen)
		}
	})
}

func TestAQueueDeliversTheShardsThatAStreamGains(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, row := growthContext(t), c.createJobs("s", 1)
		q := c.dial(allBrokers).Queue("n/s", "q")
		want, err := q.Configure(ctx, sdk.QueueSettings{MaxAttempts: 2})
		if err != nil {
			t.Fatal(err)
		}
		if jobs, err := q.Receive(ctx, 1, 0); err != nil || len(jobs) > 0 {
			t.Fatalf("jobs of the empty queue = %v, %v, want none", jobs, err)
		}
		c.addJobs(c.grow(row, 3), 1)
		for range 3 {
			jobs, err := q.Receive(ctx, 1, 10*time.Second)
			if err != nil || len(jobs) != 1 {
				t.Fatalf("jobs = %v, %v, want one", jobs, err)
			}
			if err := q.Ack(ctx, jobs...); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := q.Configure(ctx, sdk.QueueSettings{}); err != nil || got != want {
			t.Errorf("settings after the growth = %+v, %v, want %+v", got, err, want)
		}
		if d, err := q.Describe(ctx); err != nil || len(d.GetShards()) != 3 {
			t.Errorf("description = %v, %v, want three shards", d, err)
		}
	})
}

// growsOnRange calls a function once, just before the rows of a stream's shards are listed.
type growsOnRange struct {
	catalog.KV
	grow *atomic.Pointer[func()]
}

func (g growsOnRange) Range(ctx context.Context, r catalog.RangeRequest) (catalog.Page, error) {
	if strings.HasPrefix(r.Prefix, "shards/n/s/") {
		if grow := g.grow.Swap(nil); grow != nil {
			(*grow)()
		}
	}
	return g.KV.Range(ctx, r)
}

func TestStatsOfAStreamThatGrowsWhileTheyAreRead(t *testing.T) {
	var grow atomic.Pointer[func()]
	groupCluster(t, func(t *testing.T, c *cluster) {
		row := c.createJobs("s", 1)
		grow.Store(new(func() {
			if _, err := c.Nodes[0].Catalog.Grow(t.Context(), catalog.GrowStream{Name: row.Name, Shards: 4}); err != nil {
				t.Error(err)
			}
		}))
		stats, err := varvev1connect.NewStatsServiceClient(c.http(), "http://a").GetStreamStats(t.Context(), &varvev1.GetStreamStatsRequest{Stream: "n/s"})
		if err != nil || grow.Load() != nil || len(stats.GetStats().GetShards()) != 1 {
			t.Errorf("stats = %v, %v, want those of the one shard that the stream had at first", stats, err)
		}
	}, func(_ int, o *servicetest.Options) { o.KV = growsOnRange{o.KV, &grow} })
}

func TestAGrowthExpiresOnlyItsStreamInTheCaches(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		row, cache := c.createJobs("s", 1), c.Nodes[2].Broker.Streams()
		grown, err := cache.Load(t.Context(), row.Name)
		other, otherErr := cache.Load(t.Context(), c.createJobs("other", 1).Name)
		if err != nil || otherErr != nil {
			t.Fatal(err, otherErr)
		}
		c.grow(row, 2)
		time.Sleep(time.Second)
		if a, b := cache.MayHaveGrown(&grown), cache.MayHaveGrown(&other); !a || b {
			t.Errorf("expired: the grown stream %t and another %t, want true and false", a, b)
		}
	})
}
