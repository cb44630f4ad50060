package storage_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// repacking has the settings of [brokertest.Compacting], and deletes replaced objects soon.
func repacking(brokers int) nodetest.Options {
	return options(brokers, brokertest.Compacting().Flags...).WithFlags("--sweep-grace=1s")
}

const compactorRound = 100 * time.Second

// Rows: S12. The stream has records in joined slices, in packs that wait for the index, in a
// segment and only in the logs, and a snapshot holds it.
func TestNoObjectOrLogFileHasAPurgedStream(t *testing.T) {
	nodetest.Run(t, repacking(3), func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		id, other := c.Create("logs/app", 1)[0], c.Create("logs/other", 1)[0]
		kept := []string{"kept"}
		c.Append(id, "secret.first")
		c.Append(other, kept...)
		c.Lead(n, id)
		c.Lead(n, other)
		share := func(rounds int) {
			for range rounds {
				c.Append(id, "secret.small")
				kept = append(kept, fmt.Sprint("kept ", len(kept)))
				c.Append(other, kept[len(kept)-1])
				time.Sleep(10 * time.Second)
			}
		}
		share(12)
		c.Append(id, ownSegment("secret.large"))
		share(10)
		snap := brokertest.TakeSnapshot(t, c.Nodes[2].Broker, n.Catalog)
		share(2)
		c.Append(id, "secret.unarchived")
		held := strings.Join(brokertest.ObjectsHolding(t, c.Bucket, "secret."), " ")
		for _, kind := range []string{"/uploaded/", "/rewritten/", "streams/"} {
			if !strings.Contains(held, kind) {
				t.Fatalf("the records are in %s, want some under %s", held, kind)
			}
		}

		c.Delete(id)
		time.Sleep(nodetest.Sized(3*compactorRound, compactorRound))
		copied, err := brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/copy", false)
		if err != nil || len(c.Read(copied, 0)) != 24 {
			t.Fatalf("undelete after a plain delete: %v, want the 24 records of the snapshot", err)
		}
		c.Delete(copied)
		for _, name := range []meta.StreamName{id.Stream, copied.Stream} {
			if err := c.Nodes[1].Broker.PurgeWhole(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		c.Advance(time.Minute)
		if found := brokertest.ObjectsHolding(t, c.Bucket, "secret."); len(found) > 0 {
			t.Errorf("the bucket still holds the records in %v", found)
		}
		for _, n := range c.Nodes {
			if found := brokertest.FilesHolding(t, n.Disk, "secret."); len(found) > 0 {
				t.Errorf("broker %s still holds the records in %v", n.ID, found)
			}
			if problems := problem.Texts(n.Broker.Compactor().Problems()); len(problems) > 0 {
				t.Errorf("problems of broker %s = %q, want none", n.ID, problems)
			}
		}
		brokertest.Want(t, c.Read(other, 0), kept...)
		if _, err := brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/again", false); err == nil {
			t.Error("a purged stream was undeleted")
		}
	})
}

func TestTheNextControllerContinuesTheCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, repacking(3))
		id := c.Nodes[0].Create("logs/app")
		var values []string
		for range 2 {
			for range 10 {
				values = append(values, fmt.Sprint("value ", len(values)))
				c.Nodes.Archive(id, values[len(values)-1])
			}
			time.Sleep(2*compactorRound + compactorRound/2)
			n := c.Any()
			waiting, err := n.Store.PackIndex().WaitingPacks(t.Context())
			if roots := n.Cluster().Keys(pack.RootFolder); err != nil || waiting > 0 || len(roots) != 1 {
				t.Fatalf("%d packs wait for the index (%v) and the roots are %v; want none and one root", waiting, err, roots)
			}
			brokertest.Want(t, c.Nodes.Read(id, 0), values...)
			controller, err := n.Catalog.Elections().Controller(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			c.Node(controller).Kill()
		}
	})
}

// Rows: S11. A snapshot names a slice, and the manifest under that slice names a segment.
func TestGarbageIsCollectedBesideSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, repacking(1))
		id := n.Create("logs/app")
		alternate := func(name string) []string {
			values := []string{ownSegment(name + " segment"), name + " slice"}
			for _, v := range values {
				n.Archive(id, v)
			}
			return values
		}
		pinned := alternate("pinned")
		snap := brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
		alternate("trimmed")
		if _, err := n.Broker.Trim(t.Context(), id, 4); err != nil {
			t.Fatal(err)
		}
		live := slices.Concat(alternate("live"), alternate("live"), alternate("live"))
		n.Kill() // The next process finds the garbage by a scan.
		n.Start()
		time.Sleep(3 * compactorRound)
		if found := brokertest.ObjectsHolding(t, n.Cluster().Bucket, "trimmed segment"); len(found) > 0 {
			t.Errorf("the trimmed segment is still in %v", found)
		}
		copied, err := brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/copy", false)
		if err != nil {
			t.Fatal(err)
		}
		brokertest.Want(t, n.Read(copied, 0), pinned...)
		n.Delete(copied)

		if err := n.Broker.Snapshots().Drop(t.Context(), snap); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * compactorRound)
		for _, text := range []string{"pinned", "trimmed"} {
			if found := brokertest.ObjectsHolding(t, n.Cluster().Bucket, text); len(found) > 0 {
				t.Errorf("%s records are still in %v", text, found)
			}
		}
		if manifests := n.Cluster().Keys("manifests/"); len(manifests) != 2 {
			t.Errorf("manifests = %v, want the newest two", manifests)
		}
		brokertest.Want(t, n.Read(id, 4), live...)
	})
}

func TestScansOfShardsInPacksShareTheirListings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, repacking(1))
		var ids []meta.ShardID
		for i := range 40 {
			ids = append(ids, n.Create(fmt.Sprint("small/", i)))
			n.Append(ids[i], "value")
		}
		large := n.Create("large/app")
		n.Archive(large, ownSegment("large"))
		time.Sleep(time.Minute)
		n.Kill()
		var ownRequests, largeListings atomic.Int64
		n.Faults.Watch(func(c fault.Call) {
			if strings.Contains(c.Key, "/small/") {
				ownRequests.Add(1)
			} else if c.Op == fault.List && strings.Contains(c.Key, "/large/") {
				largeListings.Add(1)
			}
		})
		n.Start()
		time.Sleep(time.Minute)
		if err := n.Catalog.Garbage().RestartAudit(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if ownRequests.Load() > 0 || largeListings.Load() == 0 {
			t.Errorf("a restart and an audit sent %d requests for shards in packs and %d listings for the one with a segment; want 0 and some",
				ownRequests.Load(), largeListings.Load())
		}
		if notes, err := n.Catalog.Garbage().Notes(t.Context()); err != nil || len(notes) > 0 {
			t.Errorf("notes after the audit = %v, %v; want none", notes, err)
		}
	})
}
