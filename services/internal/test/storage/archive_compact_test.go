package storage_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

var compactAfterAMinute = catalog.StreamConfig{Compact: true, CompactionLag: time.Minute, DeleteRetention: time.Minute}

// keyedAppend is an idempotent append of values whose first letters are their keys.
func keyedAppend(t *testing.T, producer int64, values ...string) broker.Append {
	t.Helper()
	var records []batch.Record
	for _, v := range values {
		records = append(records, batch.Record{Key: []byte(v[:1]), Value: []byte(v)})
	}
	data, err := new(batch.Codec).Encode(records, batch.None, batch.Producer{ID: producer})
	if err != nil {
		t.Fatal(err)
	}
	return broker.Append{Batch: data, Level: replica.Archive}
}

func sendKeyed(t *testing.T, c *nodetest.Cluster, id meta.ShardID, producer int64, values ...string) broker.Result {
	t.Helper()
	result, err := c.Nodes.Send(t.Context(), id, keyedAppend(t, producer, values...))
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// survivors returns the values of a shard whose offsets may have gaps.
func survivors(t *testing.T, c *nodetest.Cluster, id meta.ShardID) (values []string) {
	t.Helper()
	var page reader.Page
	if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) error {
		cursor, err := b.Reads().Open(t.Context(), id)
		if err == nil {
			defer cursor.Close()
			page, err = cursor.Read(t.Context(), 0, 1<<20)
		}
		return err
	}); err != nil || page.Next != page.Tail {
		t.Fatalf("read up to offset %d of %d (error %v), want all in one page", page.Next, page.Tail, err)
	}
	for _, e := range page.Entries {
		for r, err := range new(batch.Codec).Records(e.Payload) {
			if err != nil {
				t.Fatal(err)
			}
			values = append(values, string(r.Value))
		}
	}
	return values
}

// The leader is killed at each request to the bucket that a compaction makes, one after the other.
//
// Rows: K1, K4, K5
func TestCompactionSurvivesTheLossOfItsLeaderAtEveryStep(t *testing.T) {
	for step, reached := 0, true; reached; step += nodetest.Sized(1, 3) {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.Start(t, options(3, "--sweep-interval=10s", "--sweep-grace=1s"))
			id := c.Nodes[0].CreateWith("a/b", compactAfterAMinute)
			sendKeyed(t, c, id, 1, "a1", "b1", "c1")
			sendKeyed(t, c, id, 2, "a2", "c2")
			leader := c.Leader(id)
			time.Sleep(55 * time.Second)
			hold := leader.Faults.Hold(fault.Fault{Skip: step, Match: func(c fault.Call) bool {
				return (c.Op == fault.Put || c.Op == fault.Get) && strings.Contains(c.Key, "/a/b/")
			}})
			select {
			case <-hold.Arrived():
			case <-time.After(15 * time.Second):
				reached = false
			}
			if !reached && step < 5 {
				t.Fatalf("a compaction made %d requests, want at least 5", step)
			}
			leader.Kill()
			hold.Release()
			if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) error { _, err := b.CheckTail(t.Context(), id); return err }); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Minute)
			if retry := sendKeyed(t, c, id, 1, "a1", "b1", "c1"); !retry.Duplicate {
				t.Errorf("step %d: a retry of a compacted batch = %+v, want a duplicate", step, retry)
			}
			if got, want := survivors(t, c, id), []string{"b1", "a2", "c2"}; !slices.Equal(got, want) {
				t.Errorf("step %d: values = %q, want %q", step, got, want)
			}
			if keys := c.Keys("streams/a/"); len(keys) != 1 {
				t.Errorf("step %d: segments = %q, want only the output", step, keys)
			}
		})
	}
}

// Rows: K5
func TestAFailingCompactionHoldsUpNoOtherShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, options(1))
		var ids []meta.ShardID
		for _, name := range []string{"bad/1", "bad/2", "bad/3", "good/1"} {
			ids = append(ids, c.Nodes[0].CreateWith(name, compactAfterAMinute))
			sendKeyed(t, c, ids[len(ids)-1], 1, "a1", "a2")
		}
		repair := c.Nodes[0].Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/bad/", Times: -1, Before: bucket.ErrDenied})
		time.Sleep(2 * time.Minute)
		if bad, good := survivors(t, c, ids[0]), survivors(t, c, ids[3]); len(bad) != 2 || len(good) != 1 {
			t.Errorf("the failing shard has %q and the other %q, want both values and the last", bad, good)
		}
		repair()
		brokertest.Await(t, 2*time.Minute, "the compaction that had failed", func() bool {
			return len(survivors(t, c, ids[0])) == 1
		})
	})
}

// Rows: K2, K4
func TestAClockJumpCompactsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jump atomic.Int64
		c := nodetest.Start(t, options(1).With(nodetest.ShiftedClocks(&jump)))
		id := c.Nodes[0].CreateWith("a/b", catalog.StreamConfig{Compact: true})
		sendKeyed(t, c, id, 1, "a1", "a2")
		jump.Store(int64(365 * 24 * time.Hour))
		time.Sleep(time.Minute)
		sendKeyed(t, c, id, 2, "a3") // Its append time lies in the future.
		time.Sleep(time.Minute)
		if got := survivors(t, c, id); len(got) != 3 {
			t.Errorf("under a wrong clock: values = %q, want all three", got)
		}
		jump.Store(0)
		brokertest.Await(t, 30*time.Minute, "only the last value to remain", func() bool {
			return slices.Equal(survivors(t, c, id), []string{"a3"})
		})
	})
}

// Rows: K5
func TestAnIdleShardWithAppendTimesInTheFutureIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &brokertest.SkewedClock{}
		c := nodetest.Start(t, options(1, "--hibernate-after=10s").With(nodetest.Clock(clock.Now)))
		id := c.Nodes[0].CreateWith("a/b", compactAfterAMinute)
		clock.Set(12 * brokertest.Month)
		sendKeyed(t, c, id, 1, "a1", "a2")
		clock.Set(0)
		time.Sleep(30 * time.Minute)
		if row := brokertest.Row(t, c.Nodes[0], id); row.State != catalog.ShardHibernating || row.NextExpiry != 0 {
			t.Errorf("the shard is %v and wakes at %d, want it to hibernate for good", row.State, row.NextExpiry)
		}
		if got := survivors(t, c, id); !slices.Equal(got, []string{"a2"}) {
			t.Errorf("values = %q, want the last", got)
		}
	})
}
