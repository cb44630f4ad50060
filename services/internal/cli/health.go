package cli

import (
	"fmt"

	"github.com/varve-io/varve/services/internal/health"
)

// exportHealth registers the metrics of the server's health.
func (n *node) exportHealth() {
	metrics := health.NewMetrics(n.edge.Monitor())
	n.group.Go("health", metrics.Run)
	n.registry.MustRegister(metrics)
}

// catalogMember describes the server's member of the catalog, if it has one.
func (n *node) catalogMember() (health.CatalogMember, bool) {
	stats, ok := n.kv.Stats()
	return health.CatalogMember(stats), ok
}

// bucketError returns an error while the server must not write to its bucket.
func (n *node) bucketError() error {
	if n.gate.open.Load() {
		return nil
	}
	if cause := n.claimError.Load(); cause != nil {
		return fmt.Errorf("nothing is archived to or deleted from the bucket %s: %w", n.gate.Location(), *cause)
	}
	return fmt.Errorf("the bucket %s is unreachable or does not hold this cluster's claim, so nothing is archived or deleted: the broker's log has the cause", n.gate.Location())
}
