package replica

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
)

// change is a change of members that was proposed to this leader.
//
//	proposed --newcomer fenced, reconciled, level--> open --outcome--> over
//	   |                                              |
//	   +-- another proposal takes its place           +-- majorities of both sets for everything
//
// The newcomer is a learner until then: it is copied to and has no vote.
type change struct {
	id       uint64        // of the proposal
	members  []meta.Member // that are wanted, sorted
	leaves   meta.Member   // the one that is not among them any more; may be none
	open     bool          // the transaction is on its way
	revision uint64        // of the row that it compares
}

func (c *change) isOpen() bool { return c != nil && c.open }

// seat says in which sets a copy has a vote. A learner's is in the next alone.
type seat uint8

const (
	inRow  seat = 1 << iota // the row's members
	inNext                  // those that a change wants
)

// proposeMembers begins a change. One whose transaction did not begin yet gives way.
func (r *Replica) proposeMembers(p *Propose) {
	next := slices.Clone(p.Members)
	slices.SortFunc(next, meta.Member.Compare)
	c := &change{id: p.ID, members: next}
	if err := r.mayChange(c); err != nil {
		r.refuse(p.ID, err)
		return
	}
	if r.change != nil {
		r.refuse(r.change.id, meta.Errorf(meta.ErrConflict, "shard %s: another change of members superseded this one", r.shard))
	}
	if r.change = c; slices.Equal(next, r.row.Members) {
		r.change = nil
		r.unchanged(p.ID)
	}
	r.seats()
	for i := range r.peers {
		if p := &r.peers[i]; p.fenced && !p.self {
			r.probe(p) // on an idle shard nobody was heard for long
		}
	}
}

// mayChange checks that a change moves one member, and notes who leaves.
func (r *Replica) mayChange(c *change) error {
	if r.change.isOpen() {
		return meta.Errorf(meta.ErrConflict, "shard %s: a change of members is under way, and its outcome not known yet: try again", r.shard)
	}
	added, removed := 0, 0
	for i, m := range c.members {
		if m.Storage.IsZero() || i > 0 && c.members[i-1].Broker == m.Broker {
			return meta.Invalidf("member %s has no storage id, or its broker is listed twice", m)
		}
		if !slices.Contains(r.row.Members, m) {
			added++
		}
	}
	for _, m := range r.row.Members {
		if !slices.Contains(c.members, m) {
			removed++
			c.leaves = m
		}
	}
	switch {
	case !slices.Contains(c.members, r.cfg.Self):
		return meta.Invalidf("shard %s: its leader, %s, must stay a member: move the leadership first", r.shard, r.cfg.Self)
	case added > 1 || removed > 1:
		return meta.Invalidf("shard %s: %d members would join and %d would leave: change one at a time", r.shard, added, removed)
	}
	return nil
}

// seats gives every copy its votes, begins with copies that are new in a set, and
// lets go of those that are in none.
func (r *Replica) seats() {
	sets := [...][]meta.Member{r.row.Members, nil}
	if r.change != nil {
		sets[1] = r.change.members
	}
	for i := range r.peers {
		r.peers[i].seat = 0
	}
	for i, set := range sets {
		for _, m := range set {
			at, ok := slices.BinarySearchFunc(r.peers, m, func(p peer, m meta.Member) int { return p.member.Compare(m) })
			if !ok {
				r.stamp++
				r.peers = slices.Insert(r.peers, at, peer{member: m, self: r.same(m, r.cfg.Self), seated: r.stamp})
			}
			r.peers[at].seat |= seat(1 << i)
		}
	}
	r.peers = slices.DeleteFunc(r.peers, func(p peer) bool { return p.seat == 0 })
	r.shared = r.shared || len(r.peers) > 1
}

// agreed is what a majority of the members has reached, and while a change is open
// a majority of those that it wants as well.
func (r *Replica) agreed(of func(*peer) uint64) uint64 {
	if len(r.peers) == 1 {
		return of(&r.peers[0])
	}
	old := r.reached(inRow, of)
	if !r.change.isOpen() || r.cfg.Twins.OldMajority {
		return old
	}
	next := r.reached(inNext, of)
	if r.cfg.Twins.NewMajority {
		return next
	}
	return min(old, next)
}

// reached is the highest value that a majority of one set is at or above.
func (r *Replica) reached(in seat, of func(*peer) uint64) uint64 {
	var few [8]uint64
	all := few[:0]
	for i := range r.peers {
		if p := &r.peers[i]; p.seat&in != 0 {
			all = append(all, of(p))
		}
	}
	slices.Sort(all)
	if n := r.quorum(len(all)); n <= len(all) {
		return all[len(all)-n]
	}
	return 0
}

// patience is how many times an unanswered message is sent again before a replica that
// leaves, or that has the best log, counts as unreachable.
const patience = 4

// fresh is what a copy holds that answered since it was asked last, and that is not
// about to be forgotten.
func (r *Replica) fresh(p *peer) uint64 {
	if p.missed > 0 || r.leaving(p) {
		return 0
	}
	return r.held(p)
}

// leaving reports whether a newcomer's broker may still forget its copy, since it was a
// member not long ago. A broker that the row names, under whatever storage id, forgets nothing.
func (r *Replica) leaving(p *peer) bool {
	named := func(m meta.Member) bool { return m.Broker == p.member.Broker }
	return p.seat == inNext && !p.learner && !slices.ContainsFunc(r.row.Members, named) && !r.cfg.Twins.CountLeaving
}

// Learner reports whether, by the row of the very epoch that this copy promised, its
// broker is no member. The epoch's leader may be copying to it to make it one, and count
// on what it holds.
func (r *Replica) Learner() bool {
	return r.known && r.row.Epoch == r.d.promise && !r.names(r.row.Members)
}

// MayLeave reports whether a row, which does not name this copy's broker, took it out of
// the members in the very epoch that the copy promised. Then nobody counts on the copy,
// nor will this epoch's leader again before it is a [Replica.Learner].
func (r *Replica) MayLeave(epoch meta.Epoch, revision uint64) bool {
	return r.known && epoch == r.d.promise && r.row.Epoch == epoch && revision > r.row.Revision && r.names(r.row.Members)
}

func (r *Replica) names(members []meta.Member) bool {
	return slices.ContainsFunc(members, func(m meta.Member) bool { return m.Broker == r.cfg.Self.Broker })
}

// level reports whether the change may begin: a majority of the next set has adopted
// the epoch and holds all that may be committed, so that no election among them can
// miss any. So has the newcomer, or the set would be one loss from a standstill; but
// where the copy that it replaces is out of reach, that is so already.
func (r *Replica) level(c *change) bool {
	if r.cfg.Twins.NoCatchUp {
		return true
	}
	need := r.openLSN
	if r.cfg.Twins.LevelAtMark {
		need = 0
	}
	need = max(need, r.d.state.lsn)
	if meta.LSN(r.reached(inNext, r.fresh)) < need {
		return false
	}
	for i := range r.peers {
		// What a leaving replica has acknowledged would count once the change is open,
		// although its broker may have deleted the replica by then.
		if p := &r.peers[i]; r.leaving(p) || p.seat == inNext && meta.LSN(r.fresh(p)) < need && (!p.fenced || !r.gone(c.leaves)) {
			return false
		}
	}
	return true
}

// gone reports whether a member is out of reach.
func (r *Replica) gone(m meta.Member) bool {
	return slices.ContainsFunc(r.peers, func(p peer) bool { return p.member == m && p.missed >= patience })
}

// changing opens a change once its next set is level. From this very step on
// everything needs both majorities.
func (r *Replica) changing() {
	c := r.change
	if r.role != Leading || c == nil || c.open || !r.level(c) {
		return
	}
	c.open, c.revision = true, r.row.Revision
	r.out.Transaction = &Transaction{ID: c.id, Revision: c.revision, Members: c.members, Committed: r.d.state.lsn}
}

// outcome takes what became of the transaction.
func (r *Replica) outcome(o Outcome) {
	c := r.change
	if !c.isOpen() || c.id != o.ID {
		return // a newer row said it before
	}
	lost := o.Result == Lost || o.Result == Unsettled && r.cfg.Twins.AbortUnknown
	if o.Result != Landed && !lost {
		return
	}
	r.row.Revision = max(r.row.Revision, o.Revision)
	if !lost {
		r.row.Members = c.members
	}
	r.settled(!lost, o.Err)
}

// reseat follows the row's members. A row of a later revision than the open
// transaction compared tells its outcome: it shows it, or it can't happen any more.
func (r *Replica) reseat() {
	if !r.standing {
		return
	}
	if c := r.change; c.isOpen() && r.row.Revision > c.revision {
		r.settled(slices.Equal(r.row.Members, c.members), nil)
		return
	}
	r.seats()
}

// settled ends the change: the row's members are the only set again.
func (r *Replica) settled(landed bool, why error) {
	id := r.change.id
	r.change = nil
	r.seats()
	if landed {
		r.deliver(Answer{ID: id, Applied: AppliedYes})
		return
	}
	if why == nil {
		why = meta.Errorf(meta.ErrConflict, "shard %s: its catalog entry was changed concurrently: try again", r.shard)
	}
	r.refuse(id, why)
}

// abandoned answers a change whose leader's tenure ends.
func (c *change) abandoned(shard meta.ShardID, reason error) Answer {
	if !c.open {
		return Answer{ID: c.id, Err: reason}
	}
	err := meta.Errorf(meta.ErrUnknown, "shard %s: leadership ended before the outcome was known: %w", shard, reason)
	return Answer{ID: c.id, Err: err, Applied: AppliedUnknown}
}

// delays says what a change waits for, for people.
func (r *Replica) delays(c *change) (w []string) {
	if c.open {
		return []string{"the catalog: the outcome of the transaction is not known yet"}
	}
	need := max(r.openLSN, r.d.state.lsn)
	for i := range r.peers {
		p := &r.peers[i]
		if p.seat&inNext == 0 || meta.LSN(r.held(p)) >= need && p.missed < 2 && !r.leaving(p) {
			continue
		}
		why := r.absence(p)
		if why == "" && r.leaving(p) {
			why = "was a member before, and its broker has not removed the old replica yet"
		}
		if why == "" {
			why = fmt.Sprintf("holds the log to LSN %d, of %d", p.match, need)
		}
		w = append(w, p.member.String()+": "+why)
	}
	return w
}
