package storage_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: K1, K3
func TestEveryReadCrossesTheGapsOfCompaction(t *testing.T) {
	for name, sleep := range map[string]time.Duration{"awake": 0, "hibernating": 10 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withCompacted(t, hibernatingAfter(sleep), func(t *testing.T, c compacted) {
				second, all := c.withGaps(), []uint64{2, 3, 5, 8}
				for from := range uint64(12) {
					first, _ := slices.BinarySearch(all, from)
					c.same(fmt.Sprint("the SDK from ", from), c.offsetsFrom("a/b", sdk.FromOffset(from)), all[first:]...)
					got, next := c.strictSession(from)
					c.same(fmt.Sprint("a session without gaps from ", from), append(got, next), append(all[first:], 11)...)
					got = nil
					for next = from; next < 11; {
						page := c.read(&varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_Offset{Offset: next}})
						c.same("a page", numbers(page), span(page.GetOffset(), page.GetOffset()+uint64(len(page.GetRecords())))...)
						if got, next = append(got, numbers(page)...), page.GetNextOffset(); len(page.GetRecords()) == 0 && next != 11 {
							t.Fatalf("a page from %d is empty and ends at %d, want records or the tail", page.GetOffset(), next)
						}
					}
					c.same(fmt.Sprint("single reads from ", from), got, all[first:]...)
				}
				page := c.read(&varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}, AllowGaps: true, MaxRecords: new(uint64(3))})
				c.same("a page with gaps", numbers(page), 2, 3, 5)
				c.same("a limit", c.offsets("a/b", sdk.Limit(3)), 2, 3, 5)
				c.same("up to an offset in a gap", c.offsets("a/b", sdk.UntilOffset(7)), 2, 3, 5)
				c.same("up to a time", c.offsets("a/b", sdk.Until(second)), 2, 3, 5)
				c.same("from a time", c.offsetsFrom("a/b", sdk.FromTime(second)), 8)
				c.same("the last three", c.offsetsFrom("a/b", sdk.FromLast(3)), 3, 5, 8)
				c.set("a/b", "e=1")
				c.same("the last two after an append", c.offsetsFrom("a/b", sdk.FromLast(2)), 8, 11)
				_, err := c.sdk.Trim(t.Context(), sdk.Shard{Stream: "a/b"}, 4)
				c.must(err)
				c.same("after a trim into a gap", c.offsets("a/b"), 5, 8, 11)
			})
		})
	}
}

// Rows: K3
func TestGroupsAndQueuesReachTheEndOfACompactedStream(t *testing.T) {
	withCompacted(t, nodetest.Options{}, func(t *testing.T, c compacted) {
		c.withGaps()
		for name, manual := range map[string]bool{"automatic": false, "manual": true} {
			var got []uint64
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			group := c.sdk.Group("a/b", name, sdk.GroupOptions{ManualCommit: manual})
			for r, err := range group.Records(ctx) {
				if err != nil {
					break
				}
				if got = append(got, r.Offset); manual {
					c.must(group.Commit(ctx, r))
				}
			}
			cancel()
			c.same(name, got, 2, 3, 5, 8)
			described, err := c.sdk.DescribeGroup(t.Context(), name, "a/b")
			c.must(err)
			if shard := described.GetShards()[0]; shard.GetLag() != 0 {
				t.Errorf("group with %s commits: %v, want no lag", name, shard)
			}
		}
		queue := c.sdk.Queue("a/b", "workers")
		var got []uint64
		for {
			jobs, err := queue.Receive(t.Context(), 3, time.Second)
			if c.must(err); len(jobs) == 0 {
				break
			}
			for _, job := range jobs {
				got = append(got, job.Offset)
			}
			c.must(queue.Ack(t.Context(), jobs...))
		}
		c.same("a queue", got, 2, 3, 5, 8)
		described, err := queue.Describe(t.Context())
		if err != nil || described.GetShards()[0].GetBacklog() != 0 || described.GetShards()[0].GetRemoved() != 7 {
			t.Errorf("queue = %v (error %v), want no backlog and 7 of 11 records removed", described, err)
		}
	})
}

// Rows: K3
func TestALongReadWithManyGapsIsDirect(t *testing.T) {
	withCompacted(t, nodetest.Options{Flags: []string{"--segment-size=1MiB"}}, func(t *testing.T, c compacted) {
		var want []uint64
		for range 4 {
			var pairs []string
			for range 2000 {
				key := fmt.Sprint(len(want))
				pairs, want = append(pairs, key+"=old", key+"="+strings.Repeat("v", 400)), append(want, uint64(2*len(want)+1))
			}
			c.set("a/b", pairs...)
		}
		c.Advance(5 * time.Minute)
		c.same("relayed", c.offsets("a/b", sdk.Relayed()), want...)
		got, _ := c.strictSession(0)
		c.same("a session without gaps", got, want...)
		c.same("direct", c.offsets("a/b"), want...)
		located, err := c.Any().Client.Streams.LocateSegments(t.Context(), &varvev1.LocateSegmentsRequest{Stream: "a/b"})
		c.must(err)
		if direct, spans := c.direct(), located.GetSpans(); direct == 0 || len(spans) > 0 {
			t.Errorf("%d ranges were read directly, and a client without gaps got %d spans; want some and none", direct, len(spans))
		}
	})
}

// Rows: K2, K4, K5
func TestAnIdleShardIsCompactedOnTimeAndThenCostsNothing(t *testing.T) {
	for name, sleep := range map[string]time.Duration{"awake": 0, "hibernating": 10 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withCompacted(t, hibernatingAfter(sleep), func(t *testing.T, c compacted) {
				c.set("a/b", "a=1", "b=1")
				c.set("a/b", "a=2", "b")
				time.Sleep(50 * time.Second)
				c.same("within the lag", c.offsets("a/b"), 0, 1, 2, 3)
				c.Advance(4 * time.Minute)
				c.same("within the delete retention", c.offsets("a/b"), 2, 3)
				c.Advance(5 * time.Minute)
				c.same("after the delete retention", c.offsets("a/b"), 2)
				c.Within(time.Hour, "only the last output is left", func() bool { return len(c.Keys("streams/a/")) == 1 })
				c.Settle()
				due, _, err := c.Any().Catalog.Retentions().Expired(t.Context(), 1<<62, "", 10)
				if _, timers := c.Any().Broker.Archiver().Timers(); err != nil || timers > 0 || len(due) > 0 {
					t.Errorf("%d timers and %d wake-up times are left (error %v), want none", timers, len(due), err)
				}
			})
		})
	}
}

// Rows: K5
func TestASnapshotKeepsItsViewOfACompactedStream(t *testing.T) {
	withCompacted(t, nodetest.Options{}, func(t *testing.T, c compacted) {
		var ids []string
		c.set("a/b", "a=1", "a=2", "b=1")
		for range 2 {
			snapshot, err := c.sdk.CreateSnapshot(t.Context())
			c.must(err)
			ids = append(ids, snapshot.GetId())
			c.Advance(5 * time.Minute)
		}
		c.set("a/b", "a=3", "b=2")
		c.Advance(5 * time.Minute)
		c.same("the stream", c.offsets("a/b"), 3, 4)
		for i, want := range [][]uint64{{0, 1, 2}, {1, 2}} {
			name := fmt.Sprint("a/copy", i)
			_, err := c.sdk.UndeleteStream(t.Context(), &sdk.Undelete{Stream: "a/b", Snapshot: ids[i], As: name, RequestId: name})
			c.must(err)
			c.same(name, c.offsets(name), want...)
			c.set(name, "b=3", "b=4")
			c.Advance(5 * time.Minute)
			c.same(name+" after its own compaction", c.offsets(name), 1, 4)
		}
	})
}

// Rows: K3
func TestAReadThatOpensLateCountsTheLastRecordsAcrossGaps(t *testing.T) {
	withCompacted(t, nodetest.Options{}, func(t *testing.T, c compacted) {
		c.withGaps()
		c.sdk = c.SDK(sdk.Options{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			select {
			case <-time.After(600 * time.Millisecond):
			case <-ctx.Done():
			}
			return c.Dial(ctx, network, address)
		}})
		c.same("the last three", c.offsetsFrom("a/b", sdk.FromLast(3)), 3, 5, 8)
	})
}

func TestCompactionGoesOnInAClosedStreamAndKeepsItClosed(t *testing.T) {
	withCompacted(t, hibernatingAfter(10*time.Second), func(t *testing.T, c compacted) {
		c.set("a/b", "a=1", "x=1", "a=2", "x")
		_, err := c.sdk.CloseStream(t.Context(), "a/b")
		c.must(err)
		c.Advance(10 * time.Minute)
		// The last record is gone, so the reader must cross a gap to reach the end.
		c.same("a reader that follows", c.offsets("a/b", sdk.Follow()), 2)
		if _, err := c.sdk.Append(t.Context(), "a/b", []sdk.Record{{Key: []byte("a")}}); !errors.Is(err, sdk.ErrStreamClosed) {
			t.Errorf("an append after the compaction = %v, want the stream closed", err)
		}
	})
}
