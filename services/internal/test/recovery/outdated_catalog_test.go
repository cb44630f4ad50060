package recovery_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// volumes is a copy of the catalog and of the brokers' logs.
type volumes struct {
	catalog memkv.Backup
	logs    []*vfstest.Mem
}

func copyVolumes(c *nodetest.Cluster) volumes {
	v := volumes{catalog: c.KV.Backup()}
	for _, n := range c.Nodes {
		v.logs = append(v.logs, n.Disk.KillClone())
	}
	return v
}

func (v volumes) putBack(c *nodetest.Cluster, withLogs bool) {
	c.KV.Rewind(v.catalog)
	for i, n := range c.Nodes {
		if withLogs {
			n.Disk = v.logs[i]
		}
	}
}

func stopBrokers(c *nodetest.Cluster) {
	for _, n := range c.Running() {
		c.Must(n.Stop())
	}
}

func wantOutdated(t *testing.T, err error, proof string) {
	t.Helper()
	if !errors.Is(err, outdated.ErrCatalog) || !strings.Contains(err.Error(), proof) || !strings.Contains(err.Error(), "`varve restore`") {
		t.Fatalf("the broker ended with %v, want a refusal of the catalog that names %q and a restore", err, proof)
	}
}

// followRefusal restores the stopped cluster as the refusal advises.
func followRefusal(c *nodetest.Cluster) *nodetest.Cluster {
	var o restore.Options
	for _, n := range c.Nodes {
		o.Logs = append(o.Logs, n.LogDir())
	}
	restored, _ := c.Restored(c.Bucket, o)
	return restored
}

// Rows: B126
func TestAnOutdatedCatalogIsRefused(t *testing.T) {
	restart := func(c *nodetest.Cluster, _ meta.ShardID) {
		stopBrokers(c)
		c.Start()
	}
	for name, test := range map[string]struct {
		brokers  int
		flags    []string
		withLogs bool
		// later runs after the copy, and end after the later records have been archived.
		later func(*nodetest.Cluster, meta.ShardID)
		end   func(*nodetest.Cluster, meta.ShardID)
	}{
		"the catalog, after a restart":      {later: restart},
		"all volumes, after a restart":      {later: restart, withLogs: true},
		"all volumes of three brokers":      {later: restart, withLogs: true, brokers: 3},
		"all volumes, after only a stop":    {withLogs: true, end: func(c *nodetest.Cluster, _ meta.ShardID) { stopBrokers(c) }},
		"all volumes, after only a segment": {withLogs: true, flags: []string{"--shared-below=0"}},
		"all volumes, after only a pack":    {withLogs: true, end: func(c *nodetest.Cluster, _ meta.ShardID) { c.Advance(11 * time.Minute) }},
		"the catalog, after only a hibernation": {
			flags: []string{"--hibernate-after=5m"}, end: func(c *nodetest.Cluster, id meta.ShardID) { c.AwaitHibernation(id) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: test.brokers, Flags: test.flags}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("app/orders", 1)[0]
				c.Archive(id, "a")
				c.Advance(3 * time.Minute)
				old := copyVolumes(c)
				if test.later != nil {
					test.later(c, id)
				}
				c.Archive(id, "b", "c")
				if test.end != nil {
					test.end(c, id)
				}
				if len(c.Running()) > 0 {
					c.Settle()
					c.Kill()
				}
				old.putBack(c, test.withLogs)

				before, err := nodetest.Objects(c.Context(), c.Bucket)
				c.Must(err)
				for range 2 { // The refusal outlasts the revisions that a start adds.
					for _, n := range c.Nodes {
						wantOutdated(t, n.TryStart(), "the bucket has the later")
					}
					time.Sleep(time.Minute)
				}
				after, err := nodetest.Objects(c.Context(), c.Bucket)
				c.Must(err)
				if !maps.EqualFunc(before, after, slices.Equal) {
					t.Errorf("the refused starts changed the bucket: %d objects before, %d afterwards", len(before), len(after))
				}
				followRefusal(c).Holds(id, "a", "b", "c")
			})
		})
	}
}

func TestTheCurrentCatalogCanBePutBack(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		old := copyVolumes(c)
		c.Append(id, "a")
		stopBrokers(c)
		current := copyVolumes(c)
		old.putBack(c, false)
		wantOutdated(t, c.Nodes[0].TryStart(), "put them back")
		current.putBack(c, false)
		c.Start()
		c.Holds(id, "a")
	})
}

func TestTheLogOfOneBrokerStopsAll(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Append(id, "a")
		holder := c.Leader(id)
		c.Settle()
		old := copyVolumes(c)
		c.Must(holder.Stop())
		holder.Start()
		c.Append(id, "b")
		c.Kill()
		old.putBack(c, false)

		end := c.BucketOutage()
		others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *nodetest.Node) bool { return n == holder })
		others[0].Start()
		wantOutdated(t, holder.TryStart(), "the log of broker "+string(holder.ID))
		wantOutdated(t, others[0].Wait(), "the log of broker "+string(holder.ID))
		wantOutdated(t, others[1].TryStart(), "the log of broker "+string(holder.ID))
		end()
		followRefusal(c).Holds(id, "a", "b")
	})
}

func TestAnOutdatedCatalogIsRefusedWhenTheBucketReturns(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		gone := c.Create("app/gone", 1)[0]
		c.Archive(gone, "secret")
		old := copyVolumes(c)
		c.Delete(gone)
		id := c.Create("app/orders", 1)[0]
		c.Archive(id, "a")
		stopBrokers(c)
		old.putBack(c, true)

		before := c.Keys("")
		end := c.BucketOutage()
		for range 10 { // The catalog's revision overtakes that of the journal.
			c.Nodes[0].Start()
			stopBrokers(c)
		}
		c.Nodes[0].Start()
		end()
		wantOutdated(t, c.Nodes[0].Wait(), "journal entry")
		if after := c.Keys(""); !slices.Equal(before, after) {
			t.Errorf("the bucket has %v, want it unchanged: %v", after, before)
		}
		restored := followRefusal(c)
		restored.Holds(id, "a")
		if _, err := restored.Any().Catalog.Stream(restored.Context(), gone.Stream); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("looking up the deleted stream: %v, want not found", err)
		}
	})
}

func TestWhatAnOutdatedClusterHasAcceptedIsExported(t *testing.T) {
	for name, flags := range map[string][]string{"packs": nil, "segments": {"--shared-below=0"}} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("app/orders", 1)[0]
				c.Archive(id, "a")
				c.Append(id, "b")
				c.Settle()
				old := copyVolumes(c)
				for _, value := range []string{"c", "d", "e"} {
					c.Archive(id, value)
				}
				stopBrokers(c)
				old.putBack(c, true)
				end := c.BucketOutage()
				c.Start()
				c.Append(id, "x")
				c.Append(id, "y")
				end()
				var o restore.Options
				for _, n := range c.Nodes {
					wantOutdated(t, n.Wait(), "the bucket has the later")
					o.Logs = append(o.Logs, n.LogDir())
				}
				restored, result := c.Restored(c.Bucket, o)
				restored.Holds(id, "a", "b", "c", "d", "e")
				if result.Exported != 2 {
					t.Errorf("%d records were exported, want x and y; notices: %q", result.Exported, result.Notices)
				}
			})
		})
	}
}

func TestARefusedSegmentDoesNotStopTheComparisonWithALog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Append(id, "a")
		c.Settle()
		old := copyVolumes(c)
		c.Archive(id, "b")
		stopBrokers(c)
		old.putBack(c, true)

		source := fault.New(c.Bucket)
		source.Inject(fault.Fault{Op: fault.Get, Key: ".seg", Times: -1, Before: bucket.ErrRefused})
		restored, result := c.Restored(source, restore.Options{Logs: []restore.LogDir{c.Nodes[0].LogDir()}})
		if notices := strings.Join(result.Notices, "\n"); !strings.Contains(notices, "its log cannot be compared with its archive") {
			t.Errorf("notices = %q, want one about the comparison that was left out", notices)
		}
		source.Clear()
		restored.Holds(id, "a", "b")
	})
}

// An external etcd can be restored while the brokers run, also with a raised revision.
func TestACatalogThatIsSetBackStopsRunningBrokers(t *testing.T) {
	for _, raise := range []int{0, 1000} {
		t.Run(fmt.Sprint("revision raised by ", raise), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("app/orders", 1)[0]
				restored := memkv.New(memkv.Options{})
				restored.Rewind(c.KV.Backup())
				for range raise {
					_, err := restored.Commit(c.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "raised", Value: []byte("x")}}})
					c.Must(err)
				}
				c.Archive(id, "a")
				c.Advance(6 * time.Minute)
				c.KV.Rewind(restored.Backup())
				for _, n := range c.Nodes {
					wantOutdated(t, n.Wait(), "journal entry")
				}
			})
		})
	}
}

func TestACatalogThatIsSetBackDuringAnOutageOfTheBucket(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id, n := c.Create("app/orders", 1)[0], c.Nodes[0]
		old := copyVolumes(c)
		c.Archive(id, "a")
		c.Advance(3 * time.Minute)
		end := c.BucketOutage()
		old.putBack(c, false)
		if err := n.Wait(); err == nil || !strings.Contains(err.Error(), "start the broker again") {
			t.Fatalf("the broker ended with %v, want the advice to start it again", err)
		}
		end()
		wantOutdated(t, n.TryStart(), "journal entry")
	})
}

func TestAProofEndsWithItsObject(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Archive(id, "a")
		stopBrokers(c)
		foreign := &pack.Root{Generation: 1, Number: 100, ID: uuid.New(), Time: meta.MicrosOf(time.Now())}
		data, err := foreign.Encode()
		c.Must(err)
		key := foreign.Published().String()
		_, err = c.Bucket.Put(c.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
		c.Must(err)
		wantOutdated(t, c.Nodes[0].TryStart(), key)
		c.Must(c.Bucket.Delete(c.Context(), []string{key}))
		c.Start()
		c.Holds(id, "a")
	})
}

func TestOnlyIntactObjectsProveACatalogOutdated(t *testing.T) {
	for _, harm := range []nodetest.Harm{nodetest.Missing, nodetest.Truncated, nodetest.Flipped} {
		t.Run(string(harm), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("app/orders", 1)[0]
				c.Archive(id, "a")
				stopBrokers(c)
				old, known := copyVolumes(c), c.Keys("")
				c.Start()
				c.Create("app/later", 1)
				stopBrokers(c)
				old.putBack(c, true)
				for _, key := range c.Keys("") {
					if !slices.Contains(known, key) {
						c.Must(harm.Apply(c.Context(), c.Bucket, key))
					}
				}
				c.Start()
				c.Holds(id, "a")
			})
		})
	}
}

// A broker that dies between an entry and the head of the journal leaves an entry beyond the head.
func TestAnUnrecordedJournalEntryProvesNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Append(id, "a")
		c.Settle()
		c.PauseJob(job.Journal)
		head, _, _, err := c.KV.Get(c.Context(), "journal/head")
		c.Must(err)
		c.Create("app/later", 1)
		c.Kill()
		_, err = c.KV.Commit(c.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: head.Key, Value: head.Value}}})
		c.Must(err)
		c.Start()
		c.Holds(id, "a")
	})
}

func TestOnlyAffectedShardsStopAfterARecoveryFromOneMember(t *testing.T) {
	for name, flags := range map[string][]string{"packs": nil, "segments": {"--shared-below=0"}} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Flags: append(flags, "--hibernate-after=1m")}, func(t *testing.T, c *nodetest.Cluster) {
				ids, want := map[string]meta.ShardID{}, map[string][]string{}
				add := func(stream, value string) {
					c.Append(ids[stream], value)
					want[stream] = append(want[stream], value)
				}
				for _, stream := range []string{"untouched", "deleted", "woken", "awake", "hibernated", "unused"} {
					ids[stream] = c.Create("app/"+stream, 1)[0]
				}
				for _, stream := range []string{"untouched", "deleted", "woken", "awake"} {
					add(stream, "before")
				}
				c.AwaitHibernation(ids["untouched"], ids["deleted"], ids["woken"], ids["awake"])
				add("hibernated", "before")
				old := copyVolumes(c)

				for i := range 20 { // The journal gets far ahead of the recovered catalog.
					c.CreateNamespace(fmt.Sprint("lost", i))
				}
				c.Delete(ids["deleted"])
				ids["created"] = c.Create("other/created", 2)[1]
				add("created", "after")
				c.Archive(c.Create("app/created-and-deleted", 1)[0], "secret")
				c.Delete(c.Shard("app/created-and-deleted", 0))
				add("woken", "after")
				add("unused", "after")
				c.AwaitHibernation(ids["woken"], ids["unused"], ids["hibernated"], ids["created"])
				add("awake", "after")
				stopBrokers(c)
				old.putBack(c, false)
				c.Must(catalog.NoteRecovered(c.Context(), c.KV))
				c.Start()

				c.Holds(ids["untouched"], "before")
				for _, name := range []string{"deleted", "created-and-deleted"} {
					if _, err := c.Any().Catalog.Stream(c.Context(), meta.StreamName{Namespace: "app", Name: name}); !errors.Is(err, meta.ErrNotFound) {
						t.Errorf("looking up stream %s: %v, want not found", name, err)
					}
				}
				c.Eventually("six shards are offline", func() bool { return c.Health().GetOfflineShards() == 6 })
				stopBrokers(c)
				c.Start()
				abandonStopped(c, c.Any(), c.Shard("other/created", 0))
				for _, stream := range []string{"woken", "awake", "hibernated", "unused", "created"} {
					abandonStopped(c, c.Any(), ids[stream])
					add(stream, "abandoned")
					c.Holds(ids[stream], want[stream]...)
				}

				// The journal follows the recovered catalog, and protects it in turn.
				later := c.Create("app/later", 2)
				old = copyVolumes(c)
				c.Archive(later[1], "a")
				stopBrokers(c)
				old.putBack(c, false)
				wantOutdated(t, c.Nodes[0].TryStart(), "journal entry")
				restored := followRefusal(c)
				restored.Holds(later[1], "a")
				for _, stream := range []string{"untouched", "woken", "awake", "hibernated", "unused", "created"} {
					restored.Holds(ids[stream], want[stream]...)
				}
			})
		})
	}
}

// The broker that compares the catalog with the bucket does not know what the other brokers hold.
func TestEachBrokerLooksForLostHibernations(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1", "--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Archive(id, "a")
		holder, old := c.Leader(id), copyVolumes(c)
		c.AwaitHibernation(id)
		stopBrokers(c)
		old.putBack(c, false)
		c.Must(catalog.NoteRecovered(c.Context(), c.KV))
		c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n != holder })].Start()
		c.Start()
		c.Eventually("the shard is offline", func() bool { return c.Health().GetOfflineShards() == 1 })
		abandonStopped(c, holder, id)
		c.Holds(id, "a")
	})
}

func TestARecoveryStopsTheBrokersThatKeptRunning(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Append(id, "a")
		c.Must(catalog.NoteRecovered(c.Context(), c.KV))
		if err := c.Nodes[0].Wait(); err == nil || !strings.Contains(err.Error(), "start the broker again") {
			t.Fatalf("the broker ended with %v, want the advice to start it again", err)
		}
		c.Start()
		c.Holds(id, "a")
	})
}

func abandonStopped(c *nodetest.Cluster, n *nodetest.Node, id meta.ShardID) {
	row, err := n.Catalog.Shard(c.Context(), id)
	c.Must(err)
	lost := []meta.StorageID{row.Members[0].Storage}
	_, err = n.Broker.Abandon(c.Context(), id, lost, false)
	if other, ok := errors.AsType[*meta.NotLeader](err); ok {
		_, err = c.Node(other.Leader).Broker.Abandon(c.Context(), id, lost, false)
	}
	c.Must(err)
}
