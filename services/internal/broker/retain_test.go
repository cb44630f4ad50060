package broker_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: T4. Whole segments go by number and by age, also those of a stream that sleeps,
// and their objects with them.
func TestT4_Retention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		age := 2 * time.Hour // It ends before the daily snapshot, which would keep the segments.
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, fmt.Sprint("--hibernate-after=", age/8)}})
		n := c.Nodes[0]
		id := n.CreateWith("logs/app", catalog.StreamConfig{SegmentAge: time.Second, RetentionRecords: 5, RetentionAge: age})
		all := n.CreateWith("logs/all", catalog.StreamConfig{SegmentAge: time.Second})
		for i := range 12 {
			n.Append(id, fmt.Sprint(i))
			n.Append(all, fmt.Sprint(i))
			time.Sleep(time.Minute)
		}
		if got := n.Read(id, 7); !slices.Equal(got, []string{"7", "8", "9", "10", "11"}) {
			t.Errorf("%q", got)
		}
		if _, err := n.TryRead(t.Context(), id, 6); err == nil {
			t.Errorf("the sixth record is there still")
		}
		segments := func(name string) int { return len(c.Keys("streams/logs/" + name)) }
		time.Sleep(10 * time.Minute)
		if segments("app") != 5 || segments("all") != 5 { // of twelve, eight were merged
			t.Errorf("%d and %d segments are in the bucket", segments("app"), segments("all"))
		}
		brokertest.AwaitHibernation(n, 10*time.Hour, id)
		if row := state(t, n, id); row.State != catalog.ShardHibernating || row.NextExpiry == 0 {
			t.Fatalf("it does not sleep: %+v", row)
		}
		brokertest.Await(t, age+age/8, "the segments to expire", func() bool { return segments("app") == 0 })
		if segments("app") != 0 || segments("all") != 5 {
			t.Errorf("after the retention age, %d and %d segments are in the bucket", segments("app"), segments("all"))
		}
		if got := n.Read(all, 0); len(got) != 12 {
			t.Errorf("%q", got)
		}
		n.Append(id, "12")
		if got := n.Read(id, 12); !slices.Equal(got, []string{"12"}) {
			t.Errorf("%q", got)
		}
	})
}

// Rows: C8. A clock that jumps a year ahead, and back, takes nothing away.
func TestC8_RetentionSurvivesAJump(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n := nodetest.StartNode(t, nodetest.Options{Tune: nodetest.Clock(now)})
		id := n.CreateWith("logs/app", catalog.StreamConfig{SegmentAge: time.Second, RetentionAge: time.Hour})
		n.Append(id, "one")
		time.Sleep(5 * time.Minute)
		for _, jump := range []time.Duration{365 * 24 * time.Hour, 0, -time.Hour, 0} {
			ahead.Store(int64(jump))
			time.Sleep(5 * time.Second)
			n.Append(id, "more")
			time.Sleep(5 * time.Minute)
		}
		if got := n.Read(id, 0); len(got) != 5 {
			t.Errorf("%q", got)
		}
	})
}

// What is remembered of a shard does not grow with its segments, nor with streams that are gone.
func TestRetentionRemembersEachShardOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{})
		id := n.CreateWith("logs/app", catalog.StreamConfig{SegmentAge: time.Second, RetentionAge: 720 * time.Hour})
		for range 20 {
			n.Append(id, "one")
			time.Sleep(time.Minute)
			n.Delete(n.Create("logs/brief"))
		}
		if unused, retained := n.Broker.Looks(); unused > 2 || retained > 2 {
			t.Errorf("%d and %d are remembered", unused, retained)
		}
	})
}
