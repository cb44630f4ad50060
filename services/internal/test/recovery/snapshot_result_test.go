package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func listSnapshots(c *nodetest.Cluster) []*sdk.Snapshot {
	list, err := c.Any().SDK().Snapshots(c.Context(), "")
	c.Must(err)
	return list
}

// failSnapshots makes snapshots fail with a checksum mismatch when they read back their parts.
func failSnapshots(c *nodetest.Cluster) (mend func()) {
	return c.Any().Faults.Inject(fault.Fault{Op: fault.Get, Key: "snapshots/", Corrupt: true, Times: -1})
}

// tearSnapshots keeps snapshots from being atomic: they cannot read the state of a shard that has had a transaction.
func tearSnapshots(c *nodetest.Cluster) (mend func()) {
	c.Create("t/torn", 1)
	c.Must(c.Any().SDK().Transact(c.Context(), func(tx *sdk.Tx) error {
		return tx.Append(c.Context(), "t/torn", sdk.Record{})
	}))
	c.Archive(c.Shard("t/torn", 0), large("in a segment"))
	c.Snapshot()
	c.Advance(5 * time.Second)
	return c.Any().Faults.Inject(fault.Fault{Op: fault.Load, Key: "manifests/t/torn/", Corrupt: true, Times: -1})
}

func TestRestartsDoNotPostponeTheFirstSnapshot(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--snapshot-every=2m"}}, func(t *testing.T, c *nodetest.Cluster) {
		for i, want := range []int{0, 0, 1} {
			c.Advance(50 * time.Second)
			if got := listSnapshots(c); len(got) != want {
				t.Errorf("after %d restarts, the snapshots are %v, want %d", i, got, want)
			}
			c.Any().Restart(0)
		}
	})
}

func TestEverySnapshotIsVerifiedAndNoDeletedOneIsNamed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Any(), "t/s")
		resume := c.PauseJob(job.Scrub)
		first, second := c.Snapshot(), c.Snapshot()
		resume()
		for _, step := range [][2]string{{second, first}, {first, ""}} {
			c.Advance(10 * time.Second)
			c.Must(c.Any().SDK().DeleteSnapshot(c.Context(), step[0]))
			if got := c.Health().GetBackup().GetVerifiedSnapshot(); got != step[1] {
				t.Errorf("after the delete of %s, the verified snapshot is %q, want %q", step[0], got, step[1])
			}
		}
		c.Eventually("the metric is 0", func() bool { return c.Any().Scrape()["varve_backup_verified_timestamp_seconds"] == 0 })
	})
}

func TestAFailedSnapshotSaysWhy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--snapshot-every=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		mend, client := failSnapshots(c), c.Any().SDK()
		s, err := client.CreateSnapshot(c.Context())
		c.Must(err)
		_, early := backup.AwaitSnapshot(c.Context(), client, s)
		c.Advance(90 * time.Second)
		_, late := backup.AwaitSnapshot(c.Context(), client, s)
		_, described := client.Snapshots(c.Context(), s.GetId())
		for what, got := range map[string]any{
			"the wait": early, "a late wait": late, "the description": described, "the list": listSnapshots(c), "the status": c.Health().GetProblems(),
		} {
			if !strings.Contains(fmt.Sprint(got), "checksum mismatch") {
				t.Errorf("%s says %v, want the checksum mismatch", what, got)
			}
		}
		mend()
		c.Snapshot()
		c.AwaitHealthy()
		if got := listSnapshots(c); len(got) != 1 {
			t.Errorf("the snapshots are %v, want only the complete one", got)
		}
	})
}

func TestTheLastVerifiedAtomicSnapshotStays(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--snapshot-every=10m", "--snapshot-keep=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		cat := c.Any().Catalog
		for _, step := range []struct {
			notAtomic bool
			want      string
		}{{false, "[1-1]"}, {true, "[1-1 1-2]"}, {true, "[1-1 1-3]"}, {false, "[1-4]"}} {
			_, err := c.Any().Broker.Snapshots().TakeAndWait(c.Context())
			c.Must(err)
			rows, err := cat.Snapshots().List(c.Context())
			c.Must(err)
			marked := rows[len(rows)-1]
			marked.NotAtomic = step.notAtomic
			c.Must(cat.Snapshots().Write(c.Context(), rows[len(rows)-1], &marked))
			c.Advance(70 * time.Second)
			var got []string
			for _, s := range listSnapshots(c) {
				got = append(got, s.GetId())
			}
			if fmt.Sprint(got) != step.want {
				t.Errorf("the snapshots are %v, want %s", got, step.want)
			}
		}
	})
}

func TestALateDescriptorIsRemoved(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--sweep-interval=2s"}}, func(t *testing.T, c *nodetest.Cluster) {
		c.Snapshot()
		kept, late := len(c.Keys("snapshots/")), c.Nodes[2]
		hold := late.Faults.Hold(fault.Fault{Op: fault.Put, Late: true, Match: func(call fault.Call) bool { return nodetest.KindOf(call.Key) == "snapshot descriptor" }})
		defer hold.Release()
		_, err := late.Broker.Snapshots().Take(c.Context(), false)
		c.Must(err)
		<-hold.Arrived()
		defer late.CutCatalog()()
		c.Eventually("another broker has removed the snapshot", func() bool { return listSnapshots(c)[1].GetState() == "failed" })
		hold.Release()
		c.Eventually("the descriptor has arrived", func() bool { return len(c.Keys("snapshots/")) > kept })
		c.Eventually("only the kept snapshot is left", func() bool { return len(c.Keys("snapshots/")) == kept })
	})
}

// A catalog that was put back to an earlier state lacks the rows of later snapshots.
func TestACompleteSnapshotWithoutARowStays(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Snapshot()
		rows, err := c.Any().Catalog.Snapshots().List(c.Context())
		c.Must(err)
		c.Must(c.Any().Catalog.Snapshots().Write(c.Context(), rows[0], nil))
		c.Snapshot()
		c.Advance(time.Minute)
		_, err = c.Any().Store.Snapshots().Load(c.Context(), rows[0].ID)
		c.Must(err)
	})
}
