package recovery_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestARestoreThatRefusesALossLeavesTheBucketToItsOwner(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		c.Archive(c.Create("shop/orders", 1)[0], "lost")
		other := c.Create("shop/invoices", 1)[0]
		c.Kill()
		segments := slices.DeleteFunc(c.Keys("streams/"), func(key string) bool { return nodetest.KindOf(key) != "segment" })
		c.Must(c.Bucket.Delete(c.Context(), segments))
		before := c.Keys("")

		next := nodetest.New(t, nodetest.Options{Bucket: c.Bucket})
		if _, err := next.Restore(restore.Options{}); !errors.Is(err, meta.ErrCorrupt) {
			t.Fatalf("the restore returned %v, want it to refuse the loss", err)
		}
		if after := c.Keys(""); !slices.Equal(before, after) {
			t.Fatalf("the bucket has %q, want it unchanged: %q", after, before)
		}
		c.Start()
		c.Archive(other, "the old cluster still archives")
		c.Kill()

		result, err := next.Restore(restore.Options{AcceptLoss: true})
		c.Must(err)
		defer result.Close()
		next.Start()
		next.Holds(other, "the old cluster still archives")
	})
}
