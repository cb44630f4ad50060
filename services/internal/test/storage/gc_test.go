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
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

const gcAlarm = "garbage collection of this shard is suspended"

func wantKeys(t *testing.T, n *nodetest.Node, prefix string, want int) {
	t.Helper()
	synctest.Wait() // Deletes that are due at this instant are done.
	if got := n.Cluster().Keys(prefix); len(got) != want {
		t.Errorf("%d objects below %q, want %d: %q", len(got), prefix, want, got)
	}
}

func beginTrim(t *testing.T, n *nodetest.Node, id meta.ShardID, to meta.Offset) {
	t.Helper()
	if _, err := n.Broker.Trim(t.Context(), id, to); err != nil {
		t.Fatal(err)
	}
}

// trimTo trims a shard and waits for the manifest.
func trimTo(t *testing.T, n *nodetest.Node, id meta.ShardID, to meta.Offset) {
	t.Helper()
	beginTrim(t, n, id, to)
	brokertest.AwaitTrim(n, 5*time.Second, id, to)
}

func wantNoNotes(t *testing.T, n *nodetest.Node) {
	t.Helper()
	if notes, err := n.Catalog.Garbage().Notes(t.Context()); err != nil || len(notes) > 0 {
		t.Errorf("notes in the catalog = %+v, %v, want none", notes, err)
	}
}

// Rows: T7
func TestT7_MissingManifestDeletesNothing(t *testing.T) {
	for _, c := range []struct {
		name   string
		keep   int // oldest manifests that stay
		isUsed bool
	}{{"all, shard in use", 0, true}, {"all, shard unused", 0, false}, {"newest, shard in use", 1, true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j, o := &brokertest.Journal{}, segmenting(1)
				o.Logger = j.Logger()
				n := nodetest.StartNode(t, o)
				id := threeSegments(n)
				time.Sleep(2 * time.Minute)
				n.Kill()
				putBack := brokertest.MoveAway(t, n, n.Cluster().Keys("manifests/")[c.keep:]...)
				n.Start()
				if c.isUsed {
					brokertest.StartOf(t, n, id)
				}
				time.Sleep(3 * brokertest.Grace)
				wantKeys(t, n, "streams/", 3)
				if got := strings.Count(j.End(1000), gcAlarm); got != 1 {
					t.Errorf("%d alarms, want 1:\n%s", got, j.End(10))
				}
				putBack() // as the alarm advises
				brokertest.Want(t, n.Read(id, 0), "a", "b", "c")
				beginTrim(t, n, id, 2)
				time.Sleep(3 * brokertest.Grace)
				wantKeys(t, n, "streams/", 1)
			})
		})
	}
}

// Rows: T7, T4
func TestT7_ListingThatOmitsKeysDeletesNothing(t *testing.T) {
	for _, hidden := range []string{"manifests/", "snapshots/", "newest manifest"} {
		t.Run(hidden, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j, b, o := &brokertest.Journal{}, &brokertest.OmittingBucket{Bucket: mem.New("test")}, segmenting(1)
				o.Bucket, o.Logger = b, j.Logger()
				n := nodetest.StartNode(t, o)
				id := threeSegments(n)
				if hidden == "newest manifest" {
					hidden = brokertest.Newest(n, id).Key()
				}
				b.Hide(hidden)
				n.Kill()
				n.Start()
				brokertest.StartOf(t, n, id)
				time.Sleep(3 * brokertest.Grace)
				wantKeys(t, n, "streams/", 3)

				// A snapshot finds the manifest by name too, and keeps what a trim retires.
				n.Kill()
				n.Start()
				s := brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
				beginTrim(t, n, id, 3)
				time.Sleep(3 * brokertest.Grace)
				b.Hide("")
				again, err := brokertest.Undelete(t, n.Broker, s, "logs/app", "logs/again", false)
				if err != nil {
					t.Fatal(err)
				}
				brokertest.Want(t, n.Read(again, 0), "a", "b", "c")
				if j.Has(gcAlarm) {
					t.Errorf("an alarm for a manifest that is in the bucket:\n%s", j.End(10))
				}
			})
		})
	}
}

// Rows: T7. While the manifest that retired them is missing, older manifests and their segments are all that a restore has.
func TestT7_RetiredSegmentsStayWhileTheirManifestIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, o := &brokertest.Journal{}, segmenting(1)
		o.Logger = j.Logger()
		n := startWithoutScrub(t, o).Nodes[0]
		id := threeSegments(n)
		trimTo(t, n, id, 2)
		putBack := brokertest.MoveAway(t, n, brokertest.Newest(n, id).Key())
		time.Sleep(2 * brokertest.Grace)
		wantKeys(t, n, "streams/", 3)
		if !j.Has(gcAlarm) {
			t.Error("no alarm")
		}
		putBack()
		time.Sleep(2 * time.Minute)
		wantKeys(t, n, "streams/", 1)
	})
}

// Rows: T4
func TestT4_CollectionKeepsUpWithAFastShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1, "--sweep-interval=1s", "--sweep-grace=1m"))
		id := n.CreateWith("logs/app", catalog.StreamConfig{RetentionRecords: 4})
		var lists atomic.Int64
		n.Faults.Watch(func(c fault.Call) {
			if c.Op == fault.List && strings.Contains(c.Key, "logs/app") {
				lists.Add(1)
			}
		})
		for i := range 120 {
			n.Archive(id, ownSegment(fmt.Sprint(i)))
		}
		time.Sleep(15 * time.Second)
		wantKeys(t, n, "streams/", 120) // The grace is not over.
		time.Sleep(50 * time.Second)
		wantKeys(t, n, "streams/", 4)
		wantKeys(t, n, "manifests/", 2)
		if lists.Load() > 0 {
			t.Errorf("the shard was listed %d times, want 0", lists.Load())
		}
	})
}

// Rows: T4, T14. Retired objects are queued in memory. However the queue is lost, they are deleted, and not before their grace.
func TestT4_QueuedGarbageSurvives(t *testing.T) {
	type world struct {
		t  *testing.T
		c  *nodetest.Cluster
		id meta.ShardID
	}
	hibernate := func(w world) {
		brokertest.AwaitHibernation(w.c.Nodes[0], 3*time.Minute, w.id)
	}
	restart := func(n *nodetest.Node) {
		n.Kill()
		n.Start()
	}
	for _, c := range []struct {
		name    string
		brokers int
		sleep   time.Duration
		lose    func(w world, leader *nodetest.Node)
	}{
		{"restart, never used again", 1, 0, func(_ world, n *nodetest.Node) { restart(n) }},
		{"restart, then hibernation", 1, 20 * time.Second, func(w world, n *nodetest.Node) { restart(n); hibernate(w) }},
		{"hibernation", 1, time.Minute, func(w world, _ *nodetest.Node) { hibernate(w) }},
		{"hibernation, then restart", 1, time.Minute, func(w world, n *nodetest.Node) { hibernate(w); restart(n) }},
		{"hibernation, restart, wake", 1, time.Minute, func(w world, n *nodetest.Node) { hibernate(w); restart(n); brokertest.StartOf(w.t, n, w.id) }},
		{"handover", 3, 0, func(w world, n *nodetest.Node) { w.c.Lead(w.c.Nodes.Without(n)[0], w.id) }},
		{"leader dies", 3, 0, func(_ world, n *nodetest.Node) { n.Kill() }},
		{"hibernation, then its last leader dies", 3, time.Minute, func(w world, n *nodetest.Node) { hibernate(w); n.Kill() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := segmenting(c.brokers, fmt.Sprint("--hibernate-after=", c.sleep))
				w := world{t: t, c: nodetest.Start(t, o)}
				n := w.c.Nodes[0]
				w.id = n.Create("logs/app")
				archiveSegments(w.c, w.id, "a", "b", "c")
				leader := w.c.Leader(w.id)
				trimTo(t, leader, w.id, 2)
				retired := time.Now()
				c.lose(w, leader)
				n = w.c.Any()
				time.Sleep(time.Until(retired.Add(brokertest.Grace - time.Minute)))
				wantKeys(t, n, "streams/", 3)
				time.Sleep(brokertest.Grace)
				wantKeys(t, n, "streams/", 1)
				wantKeys(t, n, "manifests/", 2)
				wantNoNotes(t, n)
				brokertest.Want(t, w.c.Nodes.Read(w.id, 2), "c")
			})
		})
	}
}

// Rows: T14. A shard that an older release left hibernating with garbage has no note. The first audit finds it, without waking it.
func TestT14_AuditFindsGarbageWithoutANote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1, "--hibernate-after=1m"))
		id := threeSegments(n)
		trimTo(t, n, id, 2)
		brokertest.AwaitHibernation(n, 3*time.Minute, id)
		before := brokertest.Row(t, n, id)
		n.Kill()
		cat, err := catalog.Open(t.Context(), n.Cluster().KV, catalog.Options{})
		if err != nil {
			t.Fatal(err)
		}
		notes, err := cat.Garbage().Notes(t.Context())
		if err != nil || len(notes) != 1 {
			t.Fatalf("notes = %+v, %v, want one", notes, err)
		}
		if err := cat.Garbage().Clear(t.Context(), id, notes[0].Revision); err != nil {
			t.Fatal(err)
		}
		if err := cat.Garbage().RestartAudit(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.Start()
		time.Sleep(2 * brokertest.Grace)
		wantKeys(t, n, "streams/", 1)
		wantNoNotes(t, n)
		if after := brokertest.Row(t, n, id); after.Revision != before.Revision {
			t.Errorf("the row changed from %+v to %+v", before, after)
		}
	})
}

// Rows: T7
func TestT7_FailedUploadIsCollectedWithinItsEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1))
		id := n.Create("logs/app")
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Times: 2, After: bucket.ErrUnknown})
		archiveSegments(n.Cluster(), id, "a")
		wantKeys(t, n, "streams/", 3)
		time.Sleep(2 * brokertest.Grace)
		wantKeys(t, n, "streams/", 1)
		brokertest.Want(t, n.Read(id, 0), "a")
	})
}

// A slow stream gets one record a round. The counts include merges, deletes and checks of the claim.
func TestSlowStreamsCostFewRequests(t *testing.T) {
	for _, c := range []struct {
		name   string
		config catalog.StreamConfig
		rounds int
	}{
		{"keeping everything", catalog.StreamConfig{}, 10},
		{"with retention", catalog.StreamConfig{RetentionRecords: 3}, 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const streams = 40
				n := nodetest.StartNode(t, segmenting(1))
				synctest.Wait()
				var ids []meta.ShardID
				for i := range streams {
					ids = append(ids, n.CreateWith(fmt.Sprint("logs/", i), c.config))
				}
				n.Faults.ResetCounts()
				began := time.Now()
				for range c.rounds {
					for _, id := range ids {
						n.Append(id, ownSegment("record"))
					}
					time.Sleep(10*time.Minute + 5*time.Second)
				}
				time.Sleep(2 * brokertest.Grace)
				per := func(ops ...fault.Op) (sum float64) {
					for _, op := range ops {
						sum += float64(n.Faults.Count(op)) / float64(streams*c.rounds)
					}
					return sum
				}
				probes := float64(time.Since(began) / (30 * time.Second)) // of the claim, however many streams there are
				lists, gets := per(fault.List)-probes/float64(streams*c.rounds), per(fault.Get, fault.Load, fault.Head)
				t.Logf("per stream and round: %.2f PUT, %.2f LIST, %.2f GET and HEAD, %.2f DELETE", per(fault.Put), lists, gets, per(fault.Delete))
				if lists > 0.2 || gets > 1.5 { // One GET verifies the newest manifest before an older one is deleted.
					t.Errorf("%.2f LIST and %.2f GET per stream and round, want at most 0.2 and 1.5", lists, gets)
				}
				brokertest.WantCleanBucket(t, n)
			})
		})
	}
}

// Rows: T14. Neither hibernating nor waking ends an epoch uncleanly, so neither lists the shard's segments.
func TestT14_HibernationNeedsNoScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, segmenting(3, "--hibernate-after=20s"))
		var scans atomic.Int64
		for _, n := range c.Nodes {
			n.Faults.Watch(func(c fault.Call) {
				if c.Op == fault.List && strings.HasPrefix(c.Key, "streams/") {
					scans.Add(1)
				}
			})
		}
		n := c.Nodes[0]
		id := n.Create("logs/app")
		for range 3 {
			c.Nodes.Append(id, ownSegment("record"))
			time.Sleep(2 * time.Minute)
			if row := brokertest.Row(t, n, id); row.State != catalog.ShardHibernating {
				t.Fatalf("the shard is %s, want it hibernating", row.State)
			}
		}
		if scans.Load() > 0 {
			t.Errorf("%d listings of segments, want 0", scans.Load())
		}
		wantKeys(t, n, "manifests/", 2)
		wantNoNotes(t, n)
	})
}

// Rows: T4
func TestT4_RefusedDeleteHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, o := &brokertest.Journal{}, segmenting(1)
		o.Logger = j.Logger()
		n := nodetest.StartNode(t, o)
		id := threeSegments(n)
		refused := n.Cluster().Keys("streams/")[:1]
		allow := n.Faults.Inject(fault.Fault{Op: fault.Delete, Times: -1, Refuse: refused})
		trimTo(t, n, id, 3)
		archiveSegments(n.Cluster(), id, "d")
		time.Sleep(brokertest.Grace + 5*time.Minute)
		if left := n.Cluster().Keys("streams/"); len(left) != 2 || !slices.Contains(left, refused[0]) {
			t.Errorf("segments = %q, want the refused one and the live one", left)
		}
		if got := strings.Count(j.End(1000), "garbage collection failed"); got != 1 {
			t.Errorf("%d warnings, want 1", got)
		}
		allow()
		time.Sleep(2 * time.Minute)
		brokertest.WantCleanBucket(t, n)
	})
}
