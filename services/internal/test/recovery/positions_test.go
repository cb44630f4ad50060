package recovery_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// billing is a consumer that writes an invoice for each order, and then commits.
type billing struct {
	*nodetest.Cluster
	orders, invoices meta.ShardID
	next             uint64
}

func newBilling(c *nodetest.Cluster) *billing {
	return &billing{Cluster: c, orders: c.Create("shop/orders", 1)[0], invoices: c.Create("shop/invoices", 1)[0]}
}

func (b *billing) process(n int) {
	for range n {
		b.Append(b.orders, "order")
		b.Append(b.invoices, "invoice")
		b.next++
		b.Commit(b.orders, "billing", b.next)
	}
}

// crashAndRestore continues with a cluster that is restored in place, and returns the notices.
func (b *billing) crashAndRestore() string {
	b.Kill()
	next, result := b.Restored(b.Bucket, restore.Options{})
	defer result.Close()
	b.Cluster = next
	return strings.Join(result.Notices, "\n")
}

func (b *billing) deleteSnapshotsBefore(newest string) {
	client := b.Any().SDK()
	b.Within(time.Minute, "only the newest snapshot is left", func() bool {
		list, err := client.Snapshots(b.Context(), "")
		b.Must(err)
		for _, s := range list {
			if s.GetId() != newest && s.GetState() == "kept" {
				b.Must(client.DeleteSnapshot(b.Context(), s.GetId()))
			}
		}
		return len(list) == 1
	})
}

func (b *billing) hibernateOnlyOrders() {
	for !b.Hibernates(b.orders) {
		b.Append(b.invoices, "an invoice that keeps its shard awake")
		b.Advance(10 * time.Second)
	}
}

func deleteManifestsExcept(c *nodetest.Cluster, stream string, kept []string) {
	lost := slices.DeleteFunc(c.Keys("manifests/"+stream+"/"), func(key string) bool { return slices.Contains(kept, key) })
	if len(lost) == 0 {
		c.T.Fatalf("%s has no other manifest", stream)
	}
	c.Must(c.Bucket.Delete(c.Context(), lost))
}

func (b *billing) want(t *testing.T, position uint64) {
	t.Helper()
	got, invoices := b.Position(b.orders, "billing"), len(b.Read(b.invoices, 0))
	if got != position || got > uint64(invoices) {
		t.Fatalf("the group is at offset %d with %d invoices, want it at %d and not ahead of them", got, invoices, position)
	}
}

func TestRestoreSetsGroupsBackToWhatIsArchived(t *testing.T) {
	for _, test := range []struct {
		name    string
		brokers int
		settle  func(*billing)
		want    uint64
	}{
		{"in a new cluster", 1, func(*billing) {}, 0},
		{"to a snapshot", 1, func(b *billing) {
			b.PauseJob(job.Horizon)
			b.Snapshot()
			b.Archive(b.invoices, "an upload that the snapshot has asked for")
		}, 3},
		{"to the last upload", 1, func(b *billing) { b.Advance(11 * time.Minute) }, 3},
		{"of three brokers", 3, func(b *billing) { b.Advance(11 * time.Minute) }, 3},
		{"after hibernation", 1, func(b *billing) {
			b.Advance(2 * time.Hour)
			b.AwaitHibernation(b.orders, b.invoices)
		}, 3},
	} {
		t.Run(test.name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: test.brokers}, func(t *testing.T, c *nodetest.Cluster) {
				b := newBilling(c)
				b.process(3)
				test.settle(b)
				b.process(4)
				b.Archive(b.orders, "the upload has the position")
				b.Advance(time.Minute)
				if notices := b.crashAndRestore(); !strings.Contains(notices, "group billing returns from offset 7") {
					t.Errorf("the notices are %q, want the group named", notices)
				}
				b.want(t, test.want)
				if got := len(b.Read(b.orders, 0)); got != 8 {
					t.Errorf("%d orders are restored, want all 8", got)
				}

				b.Archive(b.orders, "a second restore changes nothing")
				b.crashAndRestore()
				b.want(t, test.want)
			})
		})
	}
}

// Hibernation makes the newest mark a shard's base, and a checkpoint of the journal records that.
func TestRestoreSetsBackAGroupWhoseShardHibernates(t *testing.T) {
	for _, test := range []struct {
		name         string
		flags        []string
		restoreFirst bool
		wakeAgain    bool
	}{
		{name: "in a pack"},
		{name: "in a segment", flags: []string{"--shared-below=0"}},
		{name: "woken again", wakeAgain: true},
		{name: "after a restore", restoreFirst: true},
		{name: "after a restore, in a manifest", flags: []string{"--shared-below=0"}, restoreFirst: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			flags := append([]string{"--hibernate-after=1m"}, test.flags...)
			nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
				b := newBilling(c)
				b.process(3)
				b.Append(b.orders, "order")
				b.Advance(11 * time.Minute)
				if test.restoreFirst {
					b.crashAndRestore()
					b.Advance(3 * time.Minute)
				}

				b.Append(b.invoices, "an invoice that is never archived")
				b.Commit(b.orders, "billing", 4)
				b.hibernateOnlyOrders()
				b.Must(journal.Checkpoint(b.Context(), b.Any().Catalog, b.Any().Store))
				if test.wakeAgain {
					b.Archive(b.orders, "order")
				}
				b.crashAndRestore()
				b.want(t, 3)
			})
		})
	}
}

// A restored cluster may be lost before it has a snapshot or a horizon of its own.
func TestASecondRestoreKeepsThePositionThatTheFirstHasChosen(t *testing.T) {
	for _, flags := range [][]string{nil, {"--shared-below=0"}} {
		nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
			b := newBilling(c)
			b.process(3)
			b.Advance(11 * time.Minute)
			b.process(2)
			b.Archive(b.orders, "the upload has the position")
			b.crashAndRestore()
			b.crashAndRestore()
			b.want(t, 3)

			b.Commit(b.orders, "billing", 4)
			b.Archive(b.orders, "the upload has the position")
			b.crashAndRestore()
			b.want(t, 3)
		})
	}
}

// A leader that has only a commit to archive writes a manifest without a segment.
func TestRestoreSetsBackAGroupOfAnUndeletedStreamWithoutNewRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.process(3)
		b.Append(b.orders, "order")
		_, err := brokertest.Undelete(t, b.Any().Broker, brokertest.TakeSnapshot(t, b.Any().Broker, b.Any().Catalog), "shop/orders", "shop/copy", false)
		b.Must(err)
		b.orders = b.Shard("shop/copy", 0)
		b.Advance(11 * time.Minute)

		b.Append(b.invoices, "an invoice that is never archived")
		b.Commit(b.orders, "billing", 4)
		b.hibernateOnlyOrders()
		b.crashAndRestore()
		b.want(t, 3)
	})
}

// A cluster may die after the upload of a segment and before that of its manifest.
func TestRestoreSetsBackAPositionFromASegmentWithoutAManifest(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.process(3)
		b.Snapshot()
		b.Archive(b.invoices, "an upload that the snapshot has asked for")
		captured := b.Keys("manifests/shop/orders/")
		b.process(4)
		b.Archive(b.orders, "the segment has the position")
		b.Kill()
		deleteManifestsExcept(c, "shop/orders", captured)
		b.crashAndRestore()
		b.want(t, 3)
		if got := len(b.Read(b.orders, 0)); got != 8 {
			t.Errorf("%d orders are restored, want all 8", got)
		}
	})
}

func TestRestoreNamesAGroupWhoseRecordsWereTrimmedBeforeAnyUpload(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.process(4)
		_, err := b.Any().Broker.Trim(b.Context(), b.orders, 4)
		b.Must(err)
		b.hibernateOnlyOrders()
		if notices := b.crashAndRestore(); !strings.Contains(notices, "group billing may skip records") {
			t.Errorf("the notices are %q, want the group named", notices)
		}
	})
}

func TestRestoreSaysHowFarAGroupReturnsThatMayAlsoSkip(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.process(4)
		_, err := b.Any().Broker.Trim(b.Context(), b.orders, 2)
		b.Must(err)
		b.Archive(b.orders, "the upload has the position")
		if notices := b.crashAndRestore(); !strings.Contains(notices, "may skip records") || !strings.Contains(notices, "from offset 4 to 2") {
			t.Errorf("the notices are %q, want both the warning and the new position", notices)
		}
	})
}

func TestRestoreDoesNotWarnOfATrimThatPrecedesTheGroup(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.Append(b.orders, "old", "old")
		_, err := b.Any().Broker.Trim(b.Context(), b.orders, 2)
		b.Must(err)
		b.Archive(b.orders, "order")
		b.Advance(11 * time.Minute)
		b.Append(b.invoices, "an invoice that is never archived")
		b.Commit(b.orders, "billing", 3)
		b.Archive(b.orders, "the upload has the position")
		if notices := b.crashAndRestore(); !strings.Contains(notices, "from offset 3 to 2") || strings.Contains(notices, "may skip") {
			t.Errorf("the notices are %q, want the group set back without a warning", notices)
		}
	})
}

// The snapshot that has shown a position to be safe may be gone by the time that its stream is left out.
func TestALeftOutStreamKeepsThePositionsThatAnEarlierRestoreHasKept(t *testing.T) {
	for name, bringBack := range map[string]func(*billing){
		"adopted":  func(b *billing) { adopt(b.Cluster, "shop/orders") },
		"restored": func(b *billing) { b.crashAndRestore() },
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				b := newBilling(c)
				b.PauseJob(job.Horizon)
				b.process(3)
				b.Snapshot()
				b.crashAndRestore()

				b.deleteSnapshotsBefore(b.Snapshot())
				b.Kill()
				b.Cluster, _ = b.Restored(b.Bucket, restore.Options{Include: []string{"shop/invoices"}})
				bringBack(b)
				b.want(t, 3)
			})
		})
	}
}

// In steady work the compactor drops superseded states, and the restore must still find a recent one.
func TestRestoreRepeatsOnlyRecentWork(t *testing.T) {
	for _, minutes := range []int{41, 45, 49} {
		nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
			b := newBilling(c)
			for range minutes {
				b.process(1)
				b.Archive(b.orders, "the input is archived often")
				b.Advance(time.Minute)
			}
			b.crashAndRestore()
			got, invoices := b.Position(b.orders, "billing"), uint64(len(b.Read(b.invoices, 0)))
			if got > invoices || got+12 < b.next {
				t.Errorf("after %d minutes the group is at offset %d with %d invoices, want at most 12 repeated and none skipped", minutes, got, invoices)
			}
		})
	}
}

func TestRestoreWithAllLogsKeepsPositions(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.process(5)
		c.Settle()
		c.Kill()
		next, result := c.Restored(c.Bucket, restore.Options{Logs: []restore.LogDir{c.Nodes[0].LogDir(), c.Nodes[2].LogDir()}})
		defer result.Close()
		b.Cluster = next
		b.want(t, 5)
	})
}

func TestCleanStopLeavesEverythingInTheBucket(t *testing.T) {
	inTurn := func(c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			c.Must(n.Stop())
		}
	}
	together := func(c *nodetest.Cluster) {
		results := make(chan error)
		for _, n := range c.Nodes {
			go func() { results <- n.Stop() }()
		}
		for range c.Nodes {
			if err := <-results; err != nil {
				c.T.Error(err)
			}
		}
	}
	for _, test := range []struct {
		name    string
		brokers int
		stop    func(*nodetest.Cluster)
	}{{"one broker", 1, inTurn}, {"three in turn", 3, inTurn}, {"three together", 3, together}, {"five in turn", 5, inTurn}, {"five together", 5, together}} {
		t.Run(test.name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: test.brokers}, func(t *testing.T, c *nodetest.Cluster) {
				b := newBilling(c)
				many := c.Create("shop/many", 20)
				c.Fill(many, 1)
				b.process(5)
				test.stop(c)
				if notices := b.crashAndRestore(); strings.Contains(notices, "billing") {
					t.Errorf("the notices are %q, want no group set back", notices)
				}
				b.want(t, 5)
				for _, id := range many {
					if got := b.Read(id, 0); len(got) != 1 {
						t.Errorf("shard %s has %q, want its record", id, got)
					}
				}
			})
		})
	}
}

func TestRollingRestartArchivesNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		newBilling(c).process(2)
		for _, n := range slices.Concat(c.Nodes, c.Nodes) {
			c.Must(n.Stop())
			n.Start()
			c.Settle()
		}
		if keys := slices.Concat(c.Keys("packs/0000000000000001/uploaded/"), c.Keys("streams/")); len(keys) > 0 {
			t.Errorf("the restarts have uploaded %q, want nothing", keys)
		}
	})
}

func TestStopNamesWhatItCannotArchive(t *testing.T) {
	for name, fault := range map[string]func(*nodetest.Cluster) (end func()){
		"without the bucket": func(c *nodetest.Cluster) func() {
			c.Must(c.Nodes[1].Stop())
			return c.BucketOutage()
		},
		"without a quorum": func(c *nodetest.Cluster) func() {
			c.Nodes[1].Kill()
			c.Nodes[2].Kill()
			return func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("shop/orders", 1)[0]
				c.Append(id, "order")
				c.Settle()
				end := fault(c)
				if err := c.Nodes[0].Stop(); err == nil || !strings.Contains(err.Error(), "shop/orders shard 0") {
					t.Fatalf("the stop returned %v, want an error that names the shard", err)
				}
				end()
				c.Start()
				c.Append(id, "after the start")
				c.Holds(id, "order", "after the start")
			})
		})
	}
}
