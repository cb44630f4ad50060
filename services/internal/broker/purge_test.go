package broker_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Many deleted streams that can't be purged hold up none of the others.
// Rows: N5
func TestN5_APurgeThatFailsHoldsNoOtherUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly}})
		n := c.Nodes[0]
		var bad []meta.ShardID
		for i := range 120 {
			id := n.Create(fmt.Sprintf("logs/bad-%03d", i))
			n.Archive(id, "a") // A stream without objects of its own is purged without a request for its folder.
			bad = append(bad, id)
		}
		n.Faults.Inject(fault.Fault{Key: "/bad-", Times: -1, Before: bucket.ErrInvalid})
		for _, id := range bad {
			n.Delete(id)
		}
		id := n.Create("logs/good")
		n.Archive(id, "a")
		n.Delete(id)
		c.Eventually("the good one is purged", func() bool {
			left, err := catalogtest.OpenPurges(c.Context(), n.Catalog)
			for _, p := range left {
				if p.Stream.Name == "good" {
					return false
				}
			}
			return err == nil && len(left) == 120
		})
		if keys := c.Keys("streams/logs/good"); len(keys) > 0 {
			t.Fatalf("left in the bucket: %q", keys)
		}
	})
}
