package storage_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// wantTrimCarried fails the test unless no manifest object or slice that would be the shard's newest
// keeps records that lie wholly below its start offset.
func wantTrimCarried(t *testing.T, n *nodetest.Node, id meta.ShardID, start meta.Offset) {
	t.Helper()
	m := newestInBucket(t, n, id)
	if m.StartOffset != start {
		t.Fatalf("the newest mark has start offset %d, want %d", m.StartOffset, start)
	}
	if stored := m.StoredID(); !stored.IsZero() {
		object, err := n.Store.LoadStored(t.Context(), id, stored)
		if err != nil {
			t.Fatal(err)
		}
		if s := object.Segments; len(s) > 0 && s[0].NextOffset <= start {
			t.Fatalf("the newest manifest object lists offsets up to %d, below the start offset %d", s[0].NextOffset, start)
		}
	}
	entries, err := n.Store.PackIndex().Slices(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	var told, packedEnd meta.Offset
	for _, e := range entries {
		if told = max(told, e.StartOffset); e.FirstOffset < min(e.NextOffset, start) {
			packedEnd = max(packedEnd, min(e.NextOffset, start))
		}
	}
	if told < packedEnd {
		t.Fatalf("the slices have start offset %d, but packed records up to %d are trimmed", told, packedEnd)
	}
}

// The broker stops between the manifest of a large tail and the slice that repeats its trim.
func TestATrimOfPackedRecordsReachesASlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSlicing(t, options(1))
		id, large := n.Create("logs/app"), strings.Repeat("x", brokertest.SliceLimit)
		n.Archive(id, "0")
		allow := n.Faults.Inject(fault.Fault{Match: leaderPackPut, Times: -1})
		n.Append(id, large)
		if _, err := n.Broker.Trim(t.Context(), id, 1); err != nil {
			t.Fatal(err)
		}
		brokertest.Await(t, 10*time.Second, "the manifest of the trim", func() bool {
			return newestInBucket(t, n, id).StartOffset == 1
		})
		if m := newestInBucket(t, n, id); m.Derived || m.StartOffset != 1 {
			t.Fatalf("the newest manifest is %+v, want an object with start offset 1", m)
		}
		n.Kill()
		allow()
		n.Start()
		time.Sleep(2 * brokertest.SliceAge)
		wantTrimCarried(t, n, id, 1)
		brokertest.Want(t, n.Read(id, 1), large)
	})
}

// A shard alternates between segments and slices while it is trimmed, snapshotted, hibernated and
// restarted, and while its segments are merged and its packs compacted.
//
// Rows: S2, S10, S11
func TestAShardAlternatesBetweenSegmentsAndSlices(t *testing.T) {
	for seed := range nodetest.Sized[uint64](4, 1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { alternate(t, rand.New(rand.NewPCG(seed, 12))) })
		})
	}
}

func alternate(t *testing.T, r *rand.Rand) {
	const limit = 4 << 10
	n := startSlicing(t, segmenting(1, "--hibernate-after=1m", "--sweep-interval=5s", "--sweep-grace=1s"))
	id := n.Create("logs/app")
	values, start := []string{"first"}, meta.Offset(0)
	n.Archive(id, values[0])
	type kept struct {
		mark   tiering.ManifestID
		start  meta.Offset
		values []string
	}
	var snapshots []kept
	for step := range 60 {
		switch op := r.IntN(12); {
		case op < 7:
			value := fmt.Sprint(step, strings.Repeat("x", limit*r.IntN(2)))
			if values = append(values, value); op < 2 {
				n.Append(id, value)
			} else {
				n.Archive(id, value)
			}
		case op < 9:
			start += meta.Offset(r.IntN(min(len(values)-int(start), 4) + 1))
			if _, err := n.Broker.Trim(t.Context(), id, start); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			wantTrimCarried(t, n, id, start)
		case op == 9:
			brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
			snapshots = append(snapshots, kept{newestInBucket(t, n, id).ID(), start, slices.Clone(values)})
		case op == 10:
			time.Sleep(3 * time.Minute)
			if row := brokertest.Row(t, n, id); row.State != catalog.ShardHibernating {
				t.Fatalf("step %d: the unused shard is %s, want hibernating", step, row.State)
			}
		default:
			n.Kill()
			n.Start()
		}
		if got := n.Read(id, start); !slices.Equal(got, values[start:]) {
			t.Fatalf("step %d: read %d records from offset %d, want %d", step, len(got), start, len(values[start:]))
		}
	}
	time.Sleep(5 * time.Minute)
	wantTrimCarried(t, n, id, start)
	for _, s := range snapshots {
		m, err := n.Store.LoadManifest(t.Context(), id, s.mark)
		if err != nil {
			t.Fatalf("the mark %v of a snapshot: %v", s.mark, err)
		}
		var got []string
		for e, err := range n.Store.Batches(t.Context(), m, tiering.OffsetRange{First: s.start, Next: m.NextOffset}) {
			if err != nil {
				t.Fatalf("the records of a snapshot: %v", err)
			}
			for record := range new(batch.Codec).Records(e.Payload) {
				got = append(got, string(record.Value))
			}
		}
		if !slices.Equal(got, s.values[s.start:]) {
			t.Errorf("the snapshot of mark %v has %d records, want %d", s.mark, len(got), len(s.values[s.start:]))
		}
	}
}

func TestRetentionTrimsSlicesWithoutUploadsOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const age = time.Minute
		n := startSlicing(t, options(1, fmt.Sprint("--segment-age=", age)))
		ids := brokertest.ManyStreams(n, 20, catalog.StreamConfig{RetentionAge: 2 * age})
		requests := logRequests(n)
		for _, id := range ids { // Each stream's record expires in another second.
			n.Append(id, "old")
			time.Sleep(2 * time.Second)
		}
		time.Sleep(age)
		for _, id := range ids {
			n.Append(id, "new")
		}
		time.Sleep(age + age/2)
		packs, others := requests.take()
		if packs != 3 || len(others) >= len(ids) {
			t.Errorf("three segment ages took %d packs and the requests %v, want 3 packs and no request per shard", packs, others)
		}
		for _, id := range ids {
			wantTrimCarried(t, n, id, 1)
			brokertest.Want(t, n.Read(id, 1), "new")
		}
	})
}

func TestRetentionWakesAShardThatHibernatesInAPack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSlicing(t, options(1, "--hibernate-after=1m", "--sweep-interval=10s"))
		id := n.CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 5 * time.Minute})
		n.Append(id, "old")
		time.Sleep(4 * time.Minute)
		if row := brokertest.Row(t, n, id); row.State != catalog.ShardHibernating || len(n.Cluster().Keys("manifests/")) > 0 {
			t.Fatalf("the shard is %s with the manifests %v, want hibernating without any", row.State, n.Cluster().Keys("manifests/"))
		}
		brokertest.AwaitTrim(n, 2*time.Minute, id, 1)
		wantTrimCarried(t, n, id, 1)
	})
}
