package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// oldCluster is a killed cluster of an earlier release. Its shard has one archived record and one in the log.
type oldCluster struct {
	*nodetest.Cluster
	shard meta.ShardID
	log   *sharedLog
}

// sharedLog collects the messages of all brokers.
type sharedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *sharedLog) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

func runOld(t *testing.T, brokers int, test func(*testing.T, oldCluster)) {
	log := new(sharedLog)
	// Without a schedule, every snapshot is that of the upgrade.
	o := nodetest.Options{Brokers: brokers, Tokens: true, Flags: []string{"--snapshot-every=0"}, Tune: nodetest.AtBaseline}
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		shard := c.Create("logs/app", 1)[0]
		c.Archive(shard, "archived")
		c.Append(shard, "in the log")
		c.Kill()
		test(t, oldCluster{c, shard, log})
	})
}

func (c oldCluster) catalog() *catalog.Catalog {
	cat, err := catalog.Open(c.Context(), c.KV, catalog.Options{})
	c.Must(err)
	return cat
}

// register registers a broker of the release that has a format level, and does not renew its lease.
func (c oldCluster) register(id meta.BrokerID, level uint16, lease time.Duration) (*catalog.Session, error) {
	features := catalog.KnownFeatures()
	maps.DeleteFunc(features, func(_ string, needed uint16) bool { return needed > level })
	row := catalog.BrokerRow{ID: id, Storage: meta.StorageID{id[0]}, Boot: 1, Start: 1, Level: level, Features: slices.Sorted(maps.Keys(features))}
	return c.catalog().Brokers().Register(c.Context(), row, lease)
}

// startAll starts all brokers at once. The function that it returns waits until they serve.
func (c oldCluster) startAll() (wait func()) {
	var starts sync.WaitGroup
	failures := make([]error, len(c.Nodes))
	for i, n := range c.Nodes {
		starts.Go(func() { failures[i] = n.TryStart() })
	}
	return func() {
		starts.Wait()
		c.Must(errors.Join(failures...))
		c.Settle()
	}
}

func (c oldCluster) keptSnapshots() []catalog.SnapshotRow {
	rows, err := c.catalog().Snapshots().List(c.Context())
	c.Must(err)
	return slices.DeleteFunc(rows, func(row catalog.SnapshotRow) bool { return row.State != catalog.SnapshotKept })
}

func (c oldCluster) wantLevel(want uint16) {
	c.T.Helper()
	if got := c.catalog().Level(); got != want {
		c.T.Fatalf("format level = %d, want %d", got, want)
	}
}

// wantUpgraded checks the catalog, the records and the bucket of a cluster that runs again.
func (c oldCluster) wantUpgraded() {
	c.T.Helper()
	const features = 30
	c.wantLevel(catalog.BaselineLevel)
	if missing := c.catalog().Baseline().Missing(); len(missing) > 0 {
		c.T.Fatalf("the features %q are not finalized", missing)
	}
	c.Within(5*time.Minute, "a snapshot is kept", func() bool { return len(c.keptSnapshots()) > 0 })
	c.Advance(5 * time.Minute)
	kept := c.keptSnapshots()
	if len(kept) != 1 {
		c.T.Fatalf("%d snapshots are kept, want 1", len(kept))
	}
	snapshot, err := c.Any().Store.Snapshots().Load(c.Context(), kept[0].ID)
	c.Must(err)
	if len(snapshot.Features) != features || len(snapshot.Missing) > 0 {
		c.T.Errorf("the snapshot has %d features and misses %v, want %d features and all shards", len(snapshot.Features), snapshot.Missing, features)
	}
	contents, err := journal.Verify(c.Context(), journal.In(c.Bucket), journal.AllGenerations)
	c.Must(err)
	if len(contents.Features) != features || len(contents.Tokens) != 1 {
		c.T.Errorf("the journal has %d features and %d tokens, want %d and 1", len(contents.Features), len(contents.Tokens), features)
	}
	if left := slices.DeleteFunc(c.Keys(""), func(key string) bool { return !strings.HasSuffix(key, tiering.FolderProbe) }); len(left) > 0 {
		c.T.Errorf("the bucket has %q, want no probe", left)
	}
	c.Holds(c.shard, "archived", "in the log")
}

// Rows: U1
func TestTheFirstStartFinalizesTheBaseline(t *testing.T) {
	for level := uint16(1); level < catalog.BaselineLevel; level++ {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			runOld(t, 1, func(t *testing.T, c oldCluster) {
				c.Downgrade(level)
				c.Start()
				c.wantUpgraded()
				if _, err := c.register("old", level, time.Minute); !errors.Is(err, meta.ErrFormatLevel) {
					t.Errorf("the registration of a broker of level %d returned %v, want a refusal", level, err)
				}
			})
		})
	}
}

func TestAClusterAtTheBaselineStartsWithoutTheBucketAndTakesNoSnapshot(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		end := c.BucketOutage()
		c.Start()
		end()
		c.Advance(5 * time.Minute)
		if kept := c.keptSnapshots(); len(kept) > 0 {
			t.Errorf("%d snapshots are kept, want none", len(kept))
		}
	})
}

func TestAfterAStopOfAllBrokersTheUpgradeWaitsForTheirLeases(t *testing.T) {
	runOld(t, 3, func(t *testing.T, c oldCluster) {
		c.Downgrade(3)
		const lease = 90 * time.Second // It is longer than any bounded wait of a start.
		for _, n := range c.Nodes {
			_, err := c.register(n.ID, 3, lease)
			c.Must(err)
		}
		wait := c.startAll()
		time.Sleep(lease - 10*time.Second)
		c.wantLevel(3)
		if want := "waiting for brokers of an earlier release to stop: a, b, c"; !c.log.has(want) {
			t.Errorf("the log lacks %q", want)
		}
		wait()
		c.wantUpgraded()
	})
}

func TestABrokerOfTheBaselineDoesNotDelayTheUpgrade(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		c.Downgrade(catalog.BaselineLevel, "queue-index", "migration")
		session, err := c.register("z", catalog.BaselineLevel, time.Hour)
		c.Must(err)
		c.Start()
		c.Must(session.End(c.Context()))
		c.wantUpgraded()
		_, err = c.register("z", catalog.BaselineLevel, time.Minute)
		if err != nil {
			t.Errorf("a broker of release 0.5.0 cannot return: %v", err)
		}
	})
}

func TestAnOldBrokerThatRegistersDuringTheCheckOfTheBucketDelaysTheUpgrade(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		c.Downgrade(4)
		probe := c.Nodes[0].Faults.Hold(fault.Fault{Op: fault.Put, Key: tiering.FolderProbe})
		wait := c.startAll()
		time.Sleep(20 * time.Second)
		old, err := c.register("old", 4, time.Hour)
		c.Must(err)
		probe.Release()
		time.Sleep(20 * time.Second)
		c.wantLevel(4)
		c.Must(old.End(c.Context()))
		wait()
		c.wantUpgraded()
	})
}

func TestTheUpgradeNeedsABucketThatAllowsAllFolders(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		c.Downgrade(1)
		refusals := []fault.Fault{{Op: fault.Delete, Key: "tombstones/"}}
		for _, folder := range []string{"packs/", "roots/", "journal/", "owners/"} {
			for _, op := range []fault.Op{fault.List, fault.Put, fault.Load, fault.Delete} {
				refusals = append(refusals, fault.Fault{Op: op, Key: folder})
			}
		}
		n := c.Nodes[0]
		for _, refusal := range refusals {
			refusal.Before, refusal.Times = bucket.ErrDenied, -1
			allow := n.Faults.Inject(refusal)
			if err := n.TryStart(); !errors.Is(err, bucket.ErrRefused) || !strings.Contains(err.Error(), "the bucket must allow") {
				t.Fatalf("with %v refused under %s, the start returned %v, want advice about the policy", refusal.Op, refusal.Key, err)
			}
			allow()
			c.wantLevel(1)
		}
		end := c.BucketOutage()
		if err := n.TryStart(); err == nil {
			t.Fatal("the broker has started without the bucket")
		}
		c.wantLevel(1)
		end()
		c.Start()
		c.wantUpgraded()
	})
}

func TestTheUpgradeSurvivesAKillAtEachStep(t *testing.T) {
	for step, kill := range map[string]func(c oldCluster){
		"during the check of the bucket": func(c oldCluster) {
			_, err := c.Bucket.Put(c.Context(), "roots/"+tiering.FolderProbe, bucket.Bytes([]byte("probe\n")), bucket.PutOptions{})
			c.Must(err)
		},
		"right after the transaction": func(c oldCluster) {
			c.Must(c.catalog().Baseline().Finalize(c.Context()))
		},
		"before the snapshot": func(c oldCluster) {
			defer c.PauseJob(job.Snapshot)()
			c.Start()
			c.Advance(10 * time.Second)
			c.Kill()
		},
		"during the snapshot": func(c oldCluster) {
			defer c.Nodes[0].Faults.Hold(fault.Fault{Op: fault.Put, Key: "snapshots/"}).Release()
			c.Nodes[0].Start()
			c.Eventually("the snapshot has begun", func() bool {
				rows, err := c.catalog().Snapshots().List(c.Context())
				return err == nil && len(rows) > 0
			})
			c.Kill()
		},
	} {
		t.Run(step, func(t *testing.T) {
			runOld(t, 1, func(t *testing.T, c oldCluster) {
				c.Downgrade(1)
				kill(c)
				if kept := c.keptSnapshots(); len(kept) > 0 {
					t.Fatalf("%d snapshots were kept before the kill, want none", len(kept))
				}
				c.Start()
				c.wantUpgraded()
			})
		})
	}
}

// A broker that is killed during its check does not repeat it if another one has finalized the features meanwhile.
func TestTheProbesOfAKilledBrokerAreNoFault(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		for _, folder := range []string{"packs/", "roots/", "journal/", "owners/"} {
			_, err := c.Bucket.Put(c.Context(), folder+tiering.FolderProbe, bucket.Bytes([]byte("probe\n")), bucket.PutOptions{})
			c.Must(err)
		}
		c.Start()
		c.Snapshot()
		c.Must(c.Nodes[0].Stop())
		if faults := nodetest.Faults(t, c.Bucket); len(faults) > 0 {
			t.Errorf("fsck finds %v, want no fault", faults)
		}
		result, err := nodetest.New(t, nodetest.Options{Bucket: c.Bucket}).Restore(restore.Options{})
		c.Must(err)
		defer result.Close()
		if result.Streams != 1 || !result.ShutDown {
			t.Errorf("the restore has %d streams and reports a clean stop: %t; want 1 and true", result.Streams, result.ShutDown)
		}
	})
}

func TestARestoreCreatesItsCatalogAtTheBaseline(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		c.Must(c.Bucket.Delete(c.Context(), slices.Concat(c.Keys("claims/"), c.Keys(journal.Folder)))) // Nothing names a level above 2.
		next := nodetest.New(t, nodetest.Options{Bucket: c.Bucket})
		_, err := next.Restore(restore.Options{})
		c.Must(err)
		restored := oldCluster{Cluster: next}
		restored.wantLevel(catalog.BaselineLevel)
		if missing := restored.catalog().Baseline().Missing(); len(missing) > 0 {
			t.Errorf("the features %q are not finalized", missing)
		}
		next.Start()
		next.Holds(c.shard, "archived")
	})
}

// The claim and the journal of the first restore have the baseline's level, but the old cluster wrote no heartbeats.
func TestARepeatedRestoreOfAnOldBucketDoesNotAssumeACleanStop(t *testing.T) {
	runOld(t, 1, func(t *testing.T, c oldCluster) {
		c.Must(c.Bucket.Delete(c.Context(), slices.Concat(c.Keys("claims/"), c.Keys(journal.Folder), c.Keys(owner.Folder))))
		restoreExpecting := func(shutDown bool) *nodetest.Cluster {
			t.Helper()
			asked := false
			next := nodetest.New(t, nodetest.Options{Bucket: c.Bucket})
			result, err := next.Restore(restore.Options{Confirm: func(string) error {
				asked = true
				return nil
			}})
			c.Must(err)
			defer result.Close()
			if result.ShutDown != shutDown || asked == shutDown {
				t.Errorf("the restore reports a clean stop: %t, and has asked: %t; want %t and %t", result.ShutDown, asked, shutDown, !shutDown)
			}
			if steps := strings.Join(result.Steps, "\n"); strings.Contains(steps, "revoke again every token") == shutDown {
				t.Errorf("the steps are\n%s\nwant one that repeats all revocations: %t", steps, !shutDown)
			}
			return next
		}
		restoreExpecting(false)
		restoreExpecting(false)
		next := restoreExpecting(false)
		next.Start()
		c.Must(next.Nodes[0].Stop())
		restoreExpecting(true)
		restoreExpecting(true)
	})
}
