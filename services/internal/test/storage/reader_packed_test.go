package storage_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

func TestAHibernatingShardIsReadFromSlicesAndSegmentsWithoutWaking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1, "--hibernate-after=1m"))
		id := n.Create("logs/app")
		values := []string{"small", strings.Repeat("large", 2000), "small again", "last"}
		var appended []broker.Result
		for _, v := range values {
			time.Sleep(time.Second)
			appended = append(appended, n.Archive(id, v))
		}
		hibernating := func() bool {
			row, err := n.Catalog.Shard(t.Context(), id)
			return err == nil && row.State == catalog.ShardHibernating
		}
		brokertest.AwaitHibernation(n, 2*time.Minute, id)
		if segments, packs := n.Cluster().Keys("streams/"), n.Cluster().Keys(pack.Folder); len(segments) != 1 || len(packs) == 0 {
			t.Fatalf("segments = %q and packs = %q, want one segment and some packs", segments, packs)
		}
		n.Restart(0)

		cursor, err := n.Broker.Reads().OpenAt(t.Context(), id, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer cursor.Close()
		for i, r := range appended {
			p, err := cursor.Read(t.Context(), r.First, 1)
			if err != nil || len(p.Entries) != 1 || !strings.Contains(string(p.Entries[0].Payload), values[i]) {
				t.Errorf("read of offset %d: %d batches (error %v), want the one with %.20q", r.First, len(p.Entries), err, values[i])
			}
			if at, err := cursor.FindTime(t.Context(), r.Time); err != nil || at != r.First {
				t.Errorf("offset of append time %d = %d (error %v), want %d", r.Time, at, err, r.First)
			}
			// Only the segment may be downloaded by a client.
			if spans, _, err := n.Broker.Reads().Locate(t.Context(), id, r.First, 1<<20); err != nil || len(spans) != map[int]int{1: 1}[i] {
				t.Errorf("spans from offset %d = %+v (error %v), want one for the segment and none for a slice", r.First, spans, err)
			}
		}
		if !hibernating() {
			t.Error("the reads woke the shard")
		}
	})
}

func TestAFollowerReadsSlicesThatTheLeaderUploaded(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		var want []string
		for round := range 2 {
			for i := range 3 {
				want = append(want, fmt.Sprint(round, "-", i))
				c.Archive(id, want[len(want)-1])
			}
			time.Sleep(10 * time.Second) // The followers' cached manifests expire.
			follower := c.Leader(id).Others()[0]
			cursor, err := follower.Broker.Reads().OpenAt(t.Context(), id, 0)
			if err != nil {
				t.Fatal(err)
			}
			p, err := cursor.Read(t.Context(), 0, 1<<20)
			if cursor.Close(); err != nil || !p.Cold || p.Next != meta.Offset(len(want)) {
				t.Fatalf("round %d: the follower read up to offset %d (error %v), want %d from the bucket", round, p.Next, err, len(want))
			}
		}
		c.Lead(c.Leader(id).Others()[0], id)
		if got := c.Read(id, 0); !slices.Equal(got, want) {
			t.Errorf("the next leader read %q, want %q", got, want)
		}
	})
}

func TestARecentTimeIsFoundWithoutThePacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, options(1))
		id := n.Create("logs/app")
		n.Archive(id, "packed")
		n.Append(id, "in the log")
		time.Sleep(time.Second)
		last := n.Append(id, "last")
		cursor, err := n.Broker.Reads().Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		defer cursor.Close()
		n.Faults.Outage(bucket.ErrUnavailable)
		defer n.Faults.Outage(nil)
		for d, want := range []meta.Offset{last.First, last.First + 1} {
			if at, err := cursor.FindTime(n.Cluster().Context(), last.Time+meta.Micros(d)); err != nil || at != want {
				t.Errorf("offset of the last append time plus %d = %d (error %v), want %d", d, at, err, want)
			}
		}
	})
}
