package storage_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// With hibernateSoon, an unused shard hibernates well within repairSleep.
const hibernateSoon, repairSleep = "--hibernate-after=30s", 2 * time.Minute

// fourSegments archives the records "0" to "3", one to a segment, and returns the segments' keys.
func fourSegments(c *nodetest.Cluster, id meta.ShardID) []string {
	archiveSegments(c, id, "0", "1", "2", "3")
	return c.Keys("streams/")
}

// reportedLoss returns what any broker's archive state says about lost objects of a shard.
func reportedLoss(c *nodetest.Cluster, id meta.ShardID) error {
	for _, n := range c.Nodes {
		if err := archiveStateOf(n.Broker, id).Err; err != nil && strings.Contains(err.Error(), "varve stream repair "+id.Stream.String()) {
			return err
		}
	}
	return nil
}

func TestRepairGivesUpOnlyWhatIsMissing(t *testing.T) {
	losses := []struct {
		name      string
		segments  []int
		manifests int // how many are removed, from the newest on
		start     meta.Offset
		gaps      []tiering.OffsetRange
	}{
		{name: "everything", segments: []int{0, 1, 2, 3}, manifests: 99, start: 4},
		{name: "old segments", segments: []int{0, 1}, start: 2},
		{name: "all manifests", manifests: 99},
		{name: "the newest manifest", manifests: 1},
		{name: "manifests and old segments", segments: []int{0}, manifests: 99, start: 1},
		{name: "manifests and a segment in the middle", segments: []int{0, 2}, manifests: 99, start: 1, gaps: []tiering.OffsetRange{{First: 2, Next: 3}}},
	}
	situations := []string{"restarted", "hibernating", "three restarted", "three hibernating"}
	for i, loss := range losses {
		for _, situation := range nodetest.Sized(situations, situations[i%4:][:1]) {
			t.Run(loss.name+"/"+situation, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					o, asleep := segmenting(1), strings.HasSuffix(situation, "hibernating")
					if asleep {
						o = o.WithFlags(hibernateSoon)
					}
					if strings.HasPrefix(situation, "three") {
						o.Brokers = 3
					}
					c := startWithoutScrub(t, o)
					c.PauseJob(job.Compactor) // Its round after the restart would write objects during the dry run.
					n := c.Nodes[0]
					id := n.Create("logs/app")
					segments := fourSegments(c, id)
					c.Commit(id, "readers", 3)
					if asleep {
						brokertest.AwaitHibernation(n, repairSleep, id)
					}
					for _, n := range c.Nodes {
						n.Restart(0) // No manifest is cached any more.
					}
					if row := brokertest.Row(t, n, id); asleep != (row.State == catalog.ShardHibernating) {
						t.Fatalf("the shard is %s", row.State)
					}
					manifests := n.Cluster().Keys("manifests/")
					brokertest.RemoveObjects(n, manifests[max(len(manifests)-loss.manifests, 0):]...)
					for _, i := range loss.segments {
						brokertest.RemoveObjects(n, segments[i])
					}

					objects := func() []string {
						return slices.DeleteFunc(n.Cluster().Keys(""), func(key string) bool { return strings.HasPrefix(key, "journal/") })
					}
					before := objects()
					dry := brokertest.Repair(c, id, false)
					if after := objects(); dry.Applied || !slices.Equal(before, after) || asleep != (brokertest.Row(t, n, id).State == catalog.ShardHibernating) {
						t.Errorf("a dry run changed something: %+v, objects %q, before %q", dry, after, before)
					}
					done := brokertest.Repair(c, id, true)
					expected := archive.Repaired{
						GivenUp: tiering.OffsetRange{Next: loss.start}, Gaps: loss.gaps, Start: loss.start, Next: 4, Applied: true,
						ManifestRebuilt: loss.manifests > 0, // No state is lost: a replica or the last slice has it.
					}
					dry.Applied = true
					for _, got := range []archive.Repaired{dry, done} {
						if len(got.Gaps) == 0 {
							got.Gaps = nil
						}
						if !reflect.DeepEqual(got, expected) {
							t.Errorf("repair = %+v, want %+v", got, expected)
						}
					}

					if r := c.Nodes.Archive(id, "4"); r.First != 4 {
						t.Errorf("the next record got offset %d, want 4", r.First)
					}
					from := loss.start
					if len(loss.gaps) > 0 {
						got, err := c.Leader(id).TryRead(t.Context(), id, from)
						if damaged, ok := errors.AsType[*tiering.DamagedError](err); !slices.Equal(got, []string{"1"}) || !ok || damaged.Next != 3 {
							t.Errorf("read up to the gap = %q, %v; want record 1 and an error that names offset 3", got, err)
						}
						from = loss.gaps[0].Next
					}
					brokertest.Want(t, c.Nodes.Read(id, from), []string{"0", "1", "2", "3", "4"}[from:]...)
					if got := c.Position(id, "readers"); got != 3 {
						t.Errorf("the group's position = %d, want 3", got)
					}
					if again := brokertest.Repair(c, id, true); again.Applied {
						t.Errorf("a second repair = %+v, want no change", again)
					}
					time.Sleep(5 * time.Second)
					if err := reportedLoss(c, id); (err != nil) != (len(loss.gaps) > 0) {
						t.Errorf("reported loss after the repair = %v, with gaps %v", err, loss.gaps)
					}
				})
			})
		}
	}
}

func TestLostObjectsRaiseAnAlarmUntilTheyAreBack(t *testing.T) {
	for name, tc := range map[string]struct {
		prefix string
		sleep  time.Duration
		touch  func(*nodetest.Node, meta.ShardID)
	}{
		"an append needs the manifest": {prefix: "manifests/", touch: func(n *nodetest.Node, id meta.ShardID) {
			_ = brokertest.AppendWithin(n, id, replica.Archive, time.Second, ownSegment("4"))
		}},
		"an append wakes the shard": {prefix: "manifests/", sleep: repairSleep / 4, touch: func(n *nodetest.Node, id meta.ShardID) {
			if err := brokertest.AppendWithin(n, id, replica.Quorum, 10*time.Second, "4"); errors.Is(err, meta.ErrNotFound) || !strings.Contains(fmt.Sprint(err), "stream repair") {
				n.Cluster().T.Errorf("append = %v, want advice to repair and no claim that the stream does not exist", err)
			}
		}},
		"archiving checks the oldest segment": {prefix: "streams/", touch: func(n *nodetest.Node, id meta.ShardID) { n.Archive(id, ownSegment("4")) }},
		"a read needs a segment": {prefix: "streams/", touch: func(n *nodetest.Node, id meta.ShardID) {
			_, _ = n.TryRead(n.Cluster().Context(), id, 0)
		}},
		"a read of a hibernating shard": {prefix: "streams/", sleep: repairSleep / 4, touch: func(n *nodetest.Node, id meta.ShardID) {
			_, _ = n.TryRead(n.Cluster().Context(), id, 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithoutScrub(t, segmenting(1, fmt.Sprint("--hibernate-after=", tc.sleep)))
				n := c.Nodes[0]
				id := n.Create("logs/app")
				fourSegments(c, id)
				time.Sleep(4 * tc.sleep)
				n.Restart(0)
				synctest.Wait()
				backup, keys := nodetest.CloneBucket(t, n.Cluster().Bucket), n.Cluster().Keys(tc.prefix)
				brokertest.RemoveObjects(n, keys...)
				tc.touch(n, id)
				brokertest.Await(t, 10*time.Second, "the loss to be reported", func() bool {
					return reportedLoss(c, id) != nil
				})
				if reportedLoss(c, id) == nil || brokertest.MetricSum(n.Broker, "varve_alarms_total") == 0 {
					t.Fatalf("state %+v and %v alarms, want a loss and an alarm", archiveStateOf(n.Broker, id), brokertest.MetricSum(n.Broker, "varve_alarms_total"))
				}
				for _, key := range keys {
					data, _, err := backup.Load(t.Context(), key, 1<<20)
					if err == nil {
						_, err = n.Cluster().Bucket.Put(t.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				brokertest.Await(t, 10*time.Second, "the alarm to end", func() bool {
					return archiveStateOf(n.Broker, id).Err == nil
				})
			})
		})
	}
}

func TestRepairNeedsProof(t *testing.T) {
	for name, tc := range map[string]struct {
		fault  fault.Fault
		remove string
	}{
		"outage":                  {fault: fault.Fault{Before: bucket.ErrUnavailable}},
		"manifests are forbidden": {fault: fault.Fault{Key: "manifests/", Before: bucket.ErrDenied}},
		"segments are forbidden":  {fault: fault.Fault{Op: fault.Head, Key: "streams/", Before: bucket.ErrDenied}, remove: "streams/"},
		"the claim is gone too":   {fault: fault.Fault{Op: fault.Tidy}, remove: "claims/"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, segmenting(1))
				n := c.Nodes[0]
				id := n.Create("logs/app")
				segments := fourSegments(c, id)
				if tc.remove != "" {
					brokertest.RemoveObjects(n, append(segments, n.Cluster().Keys(tc.remove)...)...)
				}
				tc.fault.Times = -1
				n.Faults.Inject(tc.fault)
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				if r, err := n.Broker.Archiver().Repair(ctx, id, true); err == nil || brokertest.StartOf(t, n, id) != 0 {
					t.Errorf("repair = %+v, %v, and the first offset is %d; want an error and nothing given up", r, err, brokertest.StartOf(t, n, id))
				}
			})
		})
	}
}

// A shard that is stuck for days has marked segments that the same rule removes. Its log
// still has their records.
func TestRepairKeepsRecordsThatAreStillInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWithoutScrub(t, segmenting(1))
		n := c.Nodes[0]
		id := n.Create("logs/app")
		fourSegments(c, id)
		n.Restart(0)
		brokertest.RemoveObjects(n, n.Cluster().Keys("manifests/")...)
		if err := brokertest.AppendWithin(n, id, replica.Archive, time.Minute, ownSegment("4")); err == nil {
			t.Fatal("a record was archived without the manifest before it")
		}
		brokertest.RemoveObjects(n, n.Cluster().Keys("streams/")...)
		if r := brokertest.Repair(c, id, true); r.GivenUp != (tiering.OffsetRange{Next: 4}) {
			t.Errorf("repair = %+v, want offsets 0 to 3 given up", r)
		}
		if _, err := n.Broker.Abandon(n.Cluster().Context(), id, brokertest.LoseDisk(n, id), false); err != nil {
			t.Fatal(err)
		}
		brokertest.Want(t, n.Read(id, 4), ownSegment("4"))
	})
}

// Waking from the manifest before the lost one would hand out the last offsets again.
func TestShardDoesNotWakeFromAnOlderManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, segmenting(1, hibernateSoon))
		n := c.Nodes[0]
		id := n.Create("logs/app")
		archiveSegments(c, id, "0")
		first := n.Cluster().Keys("manifests/")
		n.Faults.Inject(fault.Fault{Op: fault.Delete, Times: -1, Before: bucket.ErrDenied})
		archiveSegments(c, id, "1")
		brokertest.AwaitHibernation(n, repairSleep, id)
		brokertest.RemoveObjects(n, n.Cluster().Keys("manifests/")[len(first):]...)
		if err := brokertest.AppendWithin(n, id, replica.Quorum, time.Second, "2"); err == nil {
			t.Fatalf("an append succeeded, and the next offset is %d", brokertest.Tail(n, id))
		}
		if r := brokertest.Repair(c, id, true); r.GivenUp != (tiering.OffsetRange{}) || !r.ManifestRebuilt {
			t.Errorf("repair = %+v, want a rebuilt manifest and nothing given up", r)
		}
		n.Archive(id, "2")
		brokertest.Want(t, n.Read(id, 0), "0", "1", "2")
	})
}

func TestRepairOfARestoredShard(t *testing.T) {
	for name, woken := range map[string]bool{"never used": false, "appended to": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old := nodetest.Start(t, segmenting(1))
				id := old.Nodes[0].Create("logs/app")
				segments := fourSegments(old, id)
				old.Kill()
				c, _ := old.Restored(old.Bucket, restore.Options{})
				n := c.Nodes[0]
				values := []string{"1", "2", "3"}
				if woken {
					n.Append(id, "4")
					values = append(values, "4")
				}
				brokertest.RemoveObjects(n, append(n.Cluster().Keys("manifests/"), segments[0])...)
				if r := brokertest.Repair(c, id, true); r.GivenUp != (tiering.OffsetRange{Next: 1}) || r.StateLost {
					t.Errorf("repair = %+v, want offset 0 given up, and the state taken from the replica or the last segment", r)
				}
				n.Archive(id, "last")
				if _, err := n.Broker.Abandon(n.Cluster().Context(), id, brokertest.LoseDisk(n, id), false); err != nil {
					t.Fatal(err)
				}
				brokertest.Want(t, n.Read(id, 1), append(values, "last")...)
			})
		})
	}
}

// An append has made three brokers members of the shard, and none of them can load its base.
// After the repair every one of them can lead it.
func TestRepairAfterAFailedWake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, segmenting(3, hibernateSoon))
		id := c.Nodes[0].Create("logs/app")
		fourSegments(c, id)
		brokertest.AwaitHibernation(c.Nodes[0], repairSleep, id)
		brokertest.RemoveObjects(c.Nodes[0], append(c.Keys("manifests/"), c.Keys("streams/")...)...)
		for _, n := range c.Nodes {
			if err := brokertest.AppendWithin(n, id, replica.Quorum, time.Second, "refused"); err == nil {
				t.Fatal("an append succeeded without the shard's state")
			}
		}
		if r := brokertest.Repair(c, id, false); r.GivenUp.Next != 4 || r.Applied {
			t.Errorf("dry run = %+v, want 4 records to be given up", r)
		}
		brokertest.Repair(c, id, true)
		for i, n := range c.Nodes {
			c.Lead(n, id)
			if r := c.Nodes.Archive(id, fmt.Sprint(4+i)); r.First != meta.Offset(4+i) {
				t.Errorf("append led by %s got offset %d, want %d", n.ID, r.First, 4+i)
			}
		}
		brokertest.Want(t, c.Nodes.Read(id, 4), "4", "5", "6")
	})
}

func TestRepairWhileTheLeaderRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, segmenting(3))
		id := c.Nodes[0].Create("logs/app")
		segments := fourSegments(c, id)
		c.Nodes.Append(id, "4")
		brokertest.RemoveObjects(c.Nodes[0], append(c.Keys("manifests/"), segments[:3]...)...)
		if r := brokertest.Repair(c, id, true); r.GivenUp != (tiering.OffsetRange{Next: 3}) || r.Next != 5 || r.StateLost {
			t.Errorf("repair = %+v, want offsets 0 to 2 given up and the next offset 5", r)
		}
		brokertest.Want(t, c.Nodes.Read(id, 3), "3", "4")
		time.Sleep(3 * brokertest.Grace) // If the leader misses the replaced manifest, garbage collection deletes it.
		brokertest.WantCleanBucket(t, c.Nodes[0])
	})
}

func TestASegmentThatARepairsListingOmitsIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, store := segmenting(1), &brokertest.OmittingBucket{Bucket: mem.New("test")}
		o.Bucket = store
		c := nodetest.Start(t, o)
		n := c.Nodes[0]
		id := n.Create("logs/app")
		omitted := fourSegments(c, id)[2]
		n.Restart(0)
		brokertest.RemoveObjects(n, n.Cluster().Keys("manifests/")...)
		store.Hide(omitted)
		if r := brokertest.Repair(c, id, true); len(r.Gaps) != 1 {
			t.Fatalf("repair = %+v, want one gap", r)
		}
		store.Hide("")
		time.Sleep(3 * brokertest.Grace)
		if !slices.Contains(n.Cluster().Keys("streams/"), omitted) {
			t.Fatal("the segment was deleted as garbage")
		}
		if r := brokertest.Repair(c, id, true); len(r.Gaps) != 0 || r.Start != 0 {
			t.Errorf("second repair = %+v, want no gap and nothing given up", r)
		}
		brokertest.Want(t, c.Nodes.Read(id, 0), "0", "1", "2", "3")
	})
}
