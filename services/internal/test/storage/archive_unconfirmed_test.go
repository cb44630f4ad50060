package storage_test

import (
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The log of a shard that has woken lacks the mark of its base, and the compactor keeps only the newest mark.
func TestTheFirstSliceAfterAWakeIsConfirmedWithoutItsParent(t *testing.T) {
	flags := []string{"--segment-age=3s", "--hibernate-after=6s", "--sweep-interval=1s", "--sweep-grace=5s"}
	nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		id, n := c.Create("n/s", 1)[0], c.Any()
		c.Archive(id, "first")
		c.AwaitHibernation(id)
		row, err := n.Catalog.Shard(c.Context(), id)
		c.Must(err)
		upload := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "/uploaded/", Late: true})
		c.Append(id, "second")
		<-upload.Arrived()
		n.Kill()
		upload.Release()
		resume := c.PauseJob(job.Archive)
		n.Start()
		c.Within(time.Hour, "the compactor has dropped the mark of the base", func() bool {
			_, err := n.Store.LoadManifest(c.Context(), id, archive.ManifestID(row.Base))
			return errors.Is(err, bucket.ErrNotExist)
		})
		resume()
		c.Archive(id, "third")
		c.AwaitHibernation(id)
		c.Advance(10 * time.Minute)
		if faults := nodetest.Faults(t, c.Bucket); len(faults) > 0 {
			t.Errorf("fsck finds %+v, want nothing", faults)
		}
		c.Holds(id, "first", "second", "third")
		c.AwaitHealthy()
	})
}
