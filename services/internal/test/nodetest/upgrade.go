package nodetest

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/recovery/journal"
)

// AtBaseline is an [Options.Tune] for a cluster that has finalized no feature above [catalog.BaselineLevel], as
// after an upgrade.
func AtBaseline(n *Node, _ *node.Options) {
	c := n.cluster
	_, err := catalog.Initialize(c.Context(), c.KV, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1})
	c.Must(err)
}

// Downgrade gives a stopped cluster the format level and the features of an earlier release, without the features that
// are named. Below level 3 it also removes the journal. Other rows and objects keep their formats.
func (c *Cluster) Downgrade(level uint16, without ...string) {
	c.T.Helper()
	ops := []kvstore.Op{{Key: "level", Value: fmt.Append(nil, level)}}
	for name, needed := range catalog.KnownFeatures() {
		if needed > level {
			without = append(without, name)
		}
	}
	for _, name := range without {
		ops = append(ops, kvstore.Op{Key: "features/" + name, Delete: true})
	}
	if level < catalog.KnownFeatures()[catalog.FeatureRecovery] {
		ops = append(ops, kvstore.Op{Key: "journal/", Delete: true, Prefix: true})
		c.Must(c.Bucket.Delete(c.Context(), c.Keys(journal.Folder)))
	}
	_, err := c.KV.Commit(c.Context(), kvstore.Transaction{Then: ops})
	c.Must(err)
}
