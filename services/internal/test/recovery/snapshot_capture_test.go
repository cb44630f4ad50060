package recovery_test

import (
	"testing"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func TestASnapshotDoesNotTakeAMissingManifestForADeletedStream(t *testing.T) {
	o := nodetest.Options{Brokers: 2, Flags: []string{"--shared-below=0"}} // Only segments have manifests.
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		for _, value := range []string{"a", "b", "c"} {
			c.Archive(id, value)
		}
		c.Settle()
		c.Kill()
		if err := c.Bucket.Delete(t.Context(), c.Keys("manifests/")); err != nil {
			t.Fatal(err)
		}
		c.PauseJob(job.Scrub) // It would rebuild the manifest.
		c.Start()
		c.Lead(c.Nodes[1], id)
		n := c.Nodes[0]
		if row, err := n.Broker.Snapshots().TakeAndWait(t.Context()); err != nil || row.Streams != 1 || row.Missing != 1 {
			t.Errorf("snapshot by %s = %+v (error %v), want one stream that was not captured in full", n.ID, row, err)
		}
	})
}

func TestASnapshotHasAFenceThatTheFormerLeaderAcknowledged(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		c.Archive(id, "first")
		fence := &varvev1.FenceRequest{Stream: "logs/app", Token: "writer-2", Strict: true}
		if _, err := c.Any().Client.Streams.Fence(c.Context(), fence); err != nil {
			t.Fatal(err)
		}
		c.Lead(c.Leader(id).Others()[0], id)
		if row, err := c.Any().Broker.Snapshots().TakeAndWait(t.Context()); err != nil || row.Missing != 0 {
			t.Fatalf("snapshot = %+v (error %v), want a complete one", row, err)
		}
		c.Kill()
		restored := nodetest.New(t, nodetest.Options{Bucket: c.Bucket})
		if _, err := restored.Restore(restore.Options{}); err != nil {
			t.Fatal(err)
		}
		restored.Start()
		request := &varvev1.AppendRequest{Stream: "logs/app", Records: []*varvev1.Record{{}}}
		_, err := restored.Any().Client.Streams.Append(restored.Context(), request)
		nodetest.Refused(t, err, varvev1.Reason_REASON_FENCE_TOKEN)
	})
}

// A restored shard without new records takes several requests in a row to capture.
func TestASlowBucketDoesNotMakeASnapshotIncomplete(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		c.Archive(id, "first")
		c.Kill()
		restored := nodetest.New(t, nodetest.Options{Bucket: c.Bucket})
		if _, err := restored.Restore(restore.Options{}); err != nil {
			t.Fatal(err)
		}
		restored.Start()
		n := restored.Any()
		_, err := n.Broker.Lead(t.Context(), id)
		restored.Must(err)
		defer n.Faults.Inject(fault.Fault{Op: fault.List, Times: -1, Delay: 3 * time.Second})()
		if row, err := n.Broker.Snapshots().TakeAndWait(t.Context()); err != nil || row.Streams != 1 || row.Missing != 0 {
			t.Errorf("snapshot = %+v (error %v), want one complete stream", row, err)
		}
	})
}
