package recovery_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// recoverFromOneMember does what `varve cluster member alone` does on a member that has only the old catalog.
func recoverFromOneMember(c *nodetest.Cluster, old volumes) {
	old.putBack(c, false)
	c.Must(catalog.NoteRecovered(c.Context(), c.KV))
}

func awaitOffline(c *nodetest.Cluster, shards int) {
	c.Eventually("the affected shards are offline", func() bool { return int(c.Health().GetOfflineShards()) == shards })
}

func TestARecoveryRepeatsALostGrowth(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m"}}, func(_ *testing.T, c *nodetest.Cluster) {
		first := c.Create("app/s", 1)[0]
		c.Archive(first, "first")
		c.AwaitHibernation(first)
		old := copyVolumes(c)
		added := c.Grow("app/s", 3)[1]
		c.Archive(added, "a", "b")
		c.AwaitHibernation(added)
		c.AwaitHibernation(first) // The growth has woken it, to read its fence.
		stopBrokers(c)
		recoverFromOneMember(c, old)
		var starts sync.WaitGroup // All brokers compare the catalog with the bucket at once.
		for _, n := range c.Nodes {
			starts.Go(func() {
				if err := n.TryStart(); err != nil {
					c.T.Errorf("starting broker %s: %v", n.ID, err)
				}
			})
		}
		starts.Wait()
		awaitOffline(c, 3)
		abandonStopped(c, c.Any(), first)
		abandonStopped(c, c.Any(), added)
		abandonStopped(c, c.Any(), c.Shard("app/s", 2))
		c.Holds(first, "first")
		c.Append(added, "c")
		c.Holds(added, "a", "b", "c")
	})
}

func TestALostStreamKeepsTheRecordsOfABrokerThatStartsLater(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}}, func(_ *testing.T, c *nodetest.Cluster) {
		old := copyVolumes(c)
		ids := c.Create("app/s", 2)
		c.Archive(ids[0], "archived")
		c.Append(ids[1], "only in the log")
		holder := c.Leader(ids[1])
		c.Kill()
		recoverFromOneMember(c, old)
		for _, n := range holder.Others() {
			n.Start()
		}
		awaitOffline(c, 2)
		c.Start()
		for _, id := range ids {
			abandonStopped(c, holder.Others()[0], id)
		}
		c.Holds(ids[1], "only in the log")
	})
}

func TestADamagedManifestCostsALostStreamOnlyThatShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		old := copyVolumes(c)
		ids := c.Create("app/s", 2)
		c.Archive(ids[0], "a")
		c.Archive(ids[1], "b")
		c.AwaitHibernation(ids...)
		stopBrokers(c)
		manifests := slices.DeleteFunc(c.Keys("manifests/"), func(key string) bool {
			return !strings.Contains(key, "app") || nodetest.KindOf(key) != "manifest"
		})
		c.Must(nodetest.Flipped.Apply(c.Context(), c.Bucket, manifests[len(manifests)-1]))
		recoverFromOneMember(c, old)
		c.Start()
		awaitOffline(c, 2)
		abandonStopped(c, c.Any(), ids[0])
		if got := c.Read(ids[0], 0); !slices.Equal(got, []string{"a"}) {
			t.Errorf("the intact shard has %q, want its record", got)
		}
	})
}

func TestALaterIncarnationProvesALostDelete(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		deleted := c.Create("app/s", 1)[0]
		c.Archive(deleted, "secret")
		old := copyVolumes(c)
		end := c.Nodes[0].Faults.Inject(fault.Fault{Op: fault.Put, Key: "tombstones/", Times: -1, Before: bucket.ErrUnavailable})
		_, err := c.Any().Client.Catalog.DeleteStream(c.Context(), &v1.DeleteStreamRequest{Stream: "app/s"})
		if nodetest.Detail(err).GetReason() != v1.Reason_REASON_UNAVAILABLE {
			t.Fatalf("a delete that the bucket lacks: %v, want it unavailable", err)
		}
		successor := c.Create("app/s", 1)[0]
		c.Archive(successor, "new")
		c.Kill()
		end()
		recoverFromOneMember(c, old)
		c.Start()
		if _, err := c.Any().Catalog.Shard(c.Context(), deleted); !errors.Is(err, meta.ErrDeleted) {
			t.Fatalf("looking up the first incarnation: %v, want it deleted", err)
		}
		abandonStopped(c, c.Any(), successor)
		c.Holds(successor, "new")
	})
}

func TestALostRetentionDeletesNothingUntilItIsConfirmed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/s", 1)[0]
		keep := func(records uint64) {
			update := &v1.UpdateStreamRequest{Stream: "app/s", Settings: &v1.StreamSettings{RetentionRecords: &records}, Confirm: true}
			_, err := c.Any().Client.Catalog.UpdateStream(c.Context(), update)
			c.Must(err)
		}
		keep(1)
		c.Archive(id, "a")
		old := copyVolumes(c)
		keep(100)
		c.Archive(id, "b")
		c.Archive(id, "c")
		stopBrokers(c)
		recoverFromOneMember(c, old)
		c.Start()
		c.Archive(id, "d")
		c.Advance(10 * time.Minute)
		c.Holds(id, "a", "b", "c", "d")
		if steps := c.Health().GetSteps(); len(steps) != 1 || !strings.Contains(steps[0], "confirm-settings") {
			t.Errorf("the steps in the status are %q, want the advice to confirm the settings", steps)
		}
		c.Must(c.Any().Catalog.Restore().SetUnconfirmed(c.Context(), ""))
		c.Advance(10 * time.Minute)
		c.Holds(id, "d")
	})
}

func TestARecoveryFindsLostSnapshots(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		old := copyVolumes(c)
		want := []string{c.Snapshot(), c.Snapshot()}
		stopBrokers(c)
		recoverFromOneMember(c, old)
		c.Start()
		want = append(want, c.Snapshot())
		rows, err := c.Any().Catalog.Snapshots().List(c.Context())
		c.Must(err)
		var got []string
		for _, row := range rows {
			got = append(got, row.ID.String())
		}
		if !slices.Equal(got, want) || len(slices.Compact(got)) != 3 {
			t.Errorf("the snapshots are %v, want %v with three different ids", got, want)
		}
	})
}

func TestARecoveryKeepsASnapshotWhoseEndWasLost(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Snapshot()
		rows, err := c.Any().Catalog.Snapshots().List(c.Context())
		c.Must(err)
		stopBrokers(c)
		cat, err := catalog.Open(c.Context(), c.KV, catalog.Options{})
		c.Must(err)
		taking := rows[0]
		taking.State = catalog.SnapshotTaking
		c.Must(cat.Snapshots().Write(c.Context(), rows[0], &taking))
		c.Must(catalog.NoteRecovered(c.Context(), c.KV))
		c.Start()
		c.Advance(10 * time.Minute)
		if rows, err = cat.Snapshots().List(c.Context()); err != nil || len(rows) != 1 || rows[0].State != catalog.SnapshotKept {
			t.Errorf("snapshots = %+v, %v; want %s to be kept", rows, err, id)
		}
	})
}
