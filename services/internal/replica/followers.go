package replica

import "github.com/varve-io/varve/meta"

// Follower is what a leader or candidate knows about another member of its shard.
type Follower struct {
	Member meta.Member
	Fault  string   // why the member does not count toward a quorum; empty if it does
	Behind meta.LSN // how many committed entries it lacks
	// Joining is set if its only fault is that it has not adopted the epoch yet, as in every election.
	Joining bool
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
			f.Joining = !p.adopted && p.now.IsZero() && !p.lost && !p.stranger
			held := p.match
			if !p.adopted { // A base replaces the entries before this log's start.
				held = max(held, p.last, max(r.d.start, 1)-1)
			}
			if p.fenced && held < r.d.state.lsn {
				f.Behind = r.d.state.lsn - held
			}
			list = append(list, f)
		}
	}
	return list
}

// Electing reports whether this replica has been given an epoch to lead, and does not serve yet.
func (r *Replica) Electing() bool { return r.role >= Promising && r.role <= Leading && !r.serving() }

// Assigned reports whether the replica has taken the assignment of a revision, and is in its lineage.
func (r *Replica) Assigned(revision uint64, lineage meta.Lineage, epoch meta.Epoch) bool {
	return r.known && r.why == nil && r.row.Revision == revision && r.row.Epoch == epoch && r.d.lineage == lineage
}
