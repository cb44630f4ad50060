package nodetest

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// Snapshot takes a snapshot, and returns its id once it is kept.
func (c *Cluster) Snapshot() string {
	c.T.Helper()
	client := c.Any().Client.Cluster
	id := call(c, client.CreateSnapshot, &varvev1.CreateSnapshotRequest{}).GetSnapshot().GetId()
	c.Within(10*time.Minute, "snapshot "+id+" is kept", func() bool {
		return call(c, client.ListSnapshots, &varvev1.ListSnapshotsRequest{Snapshot: id}).GetSnapshots()[0].GetState() == "kept"
	})
	return id
}

// awaitJournal waits for a new cluster's first checkpoint, which is late if no controller was elected at
// the first attempt. It gives up soon, because a test may have made the bucket fail.
func (c *Cluster) awaitJournal() {
	cat := c.Nodes[0].Catalog
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		if head, _, err := cat.Journal().Head(ctx); err != nil || head.Checkpoint != 0 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// Health returns the cluster's status.
func (c *Cluster) Health() *varvev1.GetClusterHealthResponse {
	c.T.Helper()
	return call(c, c.Any().Client.Health.GetClusterHealth, &varvev1.GetClusterHealthRequest{})
}

// AwaitHealthy waits until the status shows no problem.
func (c *Cluster) AwaitHealthy() {
	c.T.Helper()
	for deadline := time.Now().Add(Patience); ; time.Sleep(time.Second) {
		health := c.Health()
		if len(health.GetShards())+len(health.GetProblems()) == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.T.Fatalf("the status is {%v}, want no problem", health)
		}
	}
}

// Faults returns what "varve fsck" finds in a bucket.
func Faults(t testing.TB, b bucket.Bucket) []tiering.Finding {
	t.Helper()
	report, _, err := backup.Fsck(context.Background(), journal.In(b), func() (tiering.FsckOptions, error) { return tiering.FsckOptions{}, nil })
	if err != nil {
		t.Fatalf("fsck: %v", err)
	}
	return report.Findings
}

// Restored restores a cluster of one broker into a bucket, with this cluster's flags, and starts it.
func (c *Cluster) Restored(into bucket.Bucket, o restore.Options) (*Cluster, *restore.Result) {
	c.T.Helper()
	next := New(c.T, Options{Flags: c.opts.Flags, Latency: c.opts.Latency, Bucket: into})
	result, err := next.Restore(o)
	if err != nil {
		c.T.Fatalf("restore: %v", err)
	}
	next.Start()
	return next, result
}

// LogDir returns the data directory of a broker that is down, for a restore.
func (n *Node) LogDir() restore.LogDir {
	return restore.LogDir{FS: n.Disk, Dir: filepath.Join(n.cluster.dir, string(n.ID))}
}

// Must ends the test after an error.
func (c *Cluster) Must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// Holds checks all values of a shard.
func (c *Cluster) Holds(id meta.ShardID, want ...string) {
	c.T.Helper()
	var got []string
	for record, err := range c.Any().SDK().Read(c.Context(), id.Stream.String(), sdk.FromStart()) {
		c.Must(err)
		if record.Shard == id.Shard {
			got = append(got, string(record.Value))
		}
	}
	if !slices.Equal(got, want) {
		c.T.Errorf("shard %s has %.20q, want %.20q", id, got, want)
	}
}

// Commit sets a group's position in a shard.
func (c *Cluster) Commit(id meta.ShardID, group string, offset uint64) {
	c.T.Helper()
	_, err := c.Any().SDK().CommitPosition(c.Context(), id.Stream.String(), group, sdk.Position{Shard: id.Shard, Offset: offset})
	c.Must(err)
}

// Position returns a group's position in a shard, or 0 if it has none.
func (c *Cluster) Position(id meta.ShardID, group string) uint64 {
	c.T.Helper()
	found, err := c.Any().SDK().Positions(c.Context(), sdk.Shard{Stream: id.Stream.String(), Number: id.Shard}, group)
	c.Must(err)
	if len(found) == 0 {
		return 0
	}
	return found[0].Next.Offset
}
