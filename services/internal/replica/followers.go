package replica

import "github.com/varve-io/varve/meta"

// Follower is what a leader or candidate knows about another member of its shard.
type Follower struct {
	Member meta.Member
	Fault  string   // why the member does not count toward a quorum; empty if it does
	Behind meta.LSN // how many committed entries it lacks
}

// Followers describes the other members. It returns nothing unless this replica leads
// or is being elected.
func (r *Replica) Followers() []Follower {
	if r.role < Fencing || r.role > Leading {
		return nil
	}
	var list []Follower
	for i := range r.peers {
		if p := &r.peers[i]; !p.self && p.seat&inRow != 0 {
			f := Follower{Member: p.member, Fault: r.absence(p)}
			if p.adopted && p.match < r.d.state.lsn {
				f.Behind = r.d.state.lsn - p.match
			}
			list = append(list, f)
		}
	}
	return list
}

// Assigned reports whether the replica has taken the assignment of a revision, and is in its lineage.
func (r *Replica) Assigned(revision uint64, lineage meta.Lineage, epoch meta.Epoch) bool {
	return r.known && r.why == nil && r.row.Revision == revision && r.row.Epoch == epoch && r.d.lineage == lineage
}
