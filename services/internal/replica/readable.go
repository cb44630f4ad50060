package replica

import (
	"slices"

	"github.com/varve-io/varve/meta"
)

// Follows reports whether clients may read this replica up to its commit mark although it does not lead,
// and returns its leader. It must be a trusted member that has adopted the epoch of its row. Only that
// leader can tell how far behind it is.
func (r *Replica) Follows() (leader meta.BrokerID, ok bool) {
	current := r.known && r.row.Lineage == r.d.lineage && r.row.Epoch == r.d.promise && r.adopted()
	trusted := !r.d.stranger && !r.d.broken && slices.Contains(r.row.Members, r.cfg.Self)
	return r.row.Leader.Broker, r.role == Following && r.row.Leader != r.cfg.Self && current && trusted
}
