package replica

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
)

// Clone is a replica in the same state. A step of the one changes nothing of the
// other: whoever explores what may happen next steps a clone for each possibility. The
// slices of a [Ready] live until the next step of either.
func (r *Replica) Clone() *Replica {
	n := *r
	n.d = r.d.clone()
	n.d.twins = r.d.twins
	n.unsynced = r.unsynced.clone()
	n.peers = slices.Clone(r.peers)
	if r.change != nil {
		c := *r.change
		n.change = &c
	}
	if r.queues != nil {
		n.queues = &queues{
			committing: r.committing.clone(), confirming: r.confirming.clone(), hints: r.hints.clone(),
			archiving: slices.Clone(r.archiving), covered: r.covered,
		}
	}
	return &n
}

// Role is what the replica is doing, as in [Replica.Status].
func (r *Replica) Role() Role { return r.role }

// Namer says how a member is written by [Replica.AppendTo].
type Namer func(meta.Member) uint64

// AppendTo encodes at the end of b what, beside its [Durable], decides what the replica
// does from here on: two that are the same in both answer the same inputs alike. Members
// are written as the namer says and in the order of that, so that two replicas can be found
// alike whose members only play each other's parts.
//
// Left out is what only counts or names (messages sent, writes that are durable, seats), the
// row of an epoch that is over, the texts for people, and how old the mark in the last state
// record is, which the log tells.
func (r *Replica) AppendTo(b []byte, name Namer) []byte {
	n := numbers{b: b, name: name}
	n.add(uint64(r.role), uint64(r.durable), uint64(r.now), uint64(max(r.marks, r.d.state.lsn)))
	n.member(r.leader)
	if r.d.stranger {
		n.add(uint64(r.whole))
	}
	for _, u := range r.unsynced.all() {
		n.add(r.ahead(u.seq), uint64(u.last))
	}
	if cut := r.ahead(r.cutSeq); cut > 0 {
		n.add(cut, uint64(r.cutTo))
	}
	if r.standing {
		r.appendTenure(&n)
	} else if r.known && r.row.Epoch >= r.d.promise {
		n.add(uint64(r.row.Epoch), uint64(bit(r.names(r.row.Members))))
	}
	return n.b
}

// ahead is how many writes after the last durable one a write is; 0: it is durable.
func (r *Replica) ahead(seq uint64) uint64 { return max(seq, r.synced) - r.synced }

func (r *Replica) appendTenure(n *numbers) {
	n.add(uint64(r.epoch), r.ahead(r.promiseSeq), r.ahead(r.absolved), r.row.Revision, r.round, uint64(r.openLSN), uint64(bit(r.flowing)))
	if r.role == Copying {
		n.member(r.peers[r.best].member)
		n.add(uint64(r.goal), uint64(r.fetched), uint64(bit(r.baseless)))
	}
	n.member(r.named)
	n.members(r.row.Members)
	var few [8]*peer
	peers := few[:0]
	for i := range r.peers {
		peers = append(peers, &r.peers[i])
	}
	slices.SortFunc(peers, func(a, b *peer) int { return cmp.Compare(n.name(a.member), n.name(b.member)) })
	for _, p := range peers {
		p.append(n, r.role < Opening)
	}
	if c := r.change; c != nil {
		n.add(c.id, uint64(bit(c.open)), c.revision)
		n.members(c.members)
	}
	for _, queue := range [...][]waiter{r.committing.all(), r.confirming.all(), r.hints.all(), r.archiving} {
		n.add(uint64(len(queue)))
		for i := range queue {
			w := &queue[i]
			n.add(w.answer.ID, uint64(w.lsn), w.round, uint64(w.offset))
		}
	}
}

// append encodes a peer. What it was when it was fenced matters until the best log is
// chosen, and to one that is not reconciled yet.
func (p *peer) append(n *numbers, choosing bool) {
	n.member(p.member)
	n.b = append(n.b, byte(p.seat), bit(p.self), bit(p.fenced), bit(p.stranger), bit(p.learner), bit(p.lost), bit(p.reconciled), bit(p.adopted), byte(p.asked))
	if p.self && !choosing {
		return
	}
	n.b = append(n.b, p.now[:]...)
	n.add(
		uint64(p.known), uint64(p.boot), p.instance, p.stamp, uint64(min(p.missed, patience)), uint64(p.age), uint64(p.commit), uint64(p.match),
		p.confirmed, p.sentRound, uint64(p.ticks),
	)
	if choosing || !p.reconciled || !p.adopted {
		n.add(uint64(p.first), uint64(p.last))
		n.b = appendVector(n.b, p.vector)
	}
}

// numbers is an encoding under way.
type numbers struct {
	b    []byte
	name Namer
}

func (n *numbers) add(all ...uint64) {
	for _, v := range all {
		n.b = binary.LittleEndian.AppendUint64(n.b, v)
	}
}

// member writes a member's name, 0 for none.
func (n *numbers) member(m meta.Member) {
	if m == (meta.Member{}) {
		n.add(0)
		return
	}
	n.add(n.name(m))
}

func (n *numbers) members(all []meta.Member) {
	var few [8]uint64
	names := few[:0]
	for _, m := range all {
		names = append(names, n.name(m))
	}
	slices.Sort(names)
	n.add(uint64(len(names)))
	n.add(names...)
}
