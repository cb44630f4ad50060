package explore

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// parcel is a message on the network. It stays there when it is delivered: it may
// arrive again, late, after later ones, or never.
type parcel struct {
	letter
	from, to int
	alike    []uint64 // its sums, one for each way to name the nodes
}

// past is a message that did all that it could, and those before it.
type past struct {
	*parcel
	before *past
}

// queue keeps a message until its write is durable. A later answer to the same asker
// says all that an earlier one does.
func (s *state) queue(n *node, message replica.Message) {
	m := letter{message, message.Round}
	m.Stamp = 0
	switch to := index(m.To); m.Kind {
	case replica.MsgFence:
		if m.round = n.seat(to, m.Round); m.round == n.seat(to, 0) {
			n.seats = append(n.seats, seat{to, m.Round})
		}
	case replica.MsgFenceAnswer:
		m.round = s.nodes[to].seat(n.id, m.Round)
	}
	for i := range n.out {
		if o := &n.out[i]; o.Kind == m.Kind && o.To == m.To {
			*o = m
			return
		}
	}
	n.out = append(n.out, m)
}

func index(m meta.Member) int { return int(m.Broker[0] - '0') }

// release sends what waited for a write that is durable now.
func (s *state) release(n *node) {
	rest := n.out[:0]
	for _, m := range n.out {
		if m.After > n.told {
			rest = append(rest, m)
			continue
		}
		if n.pending > 0 {
			n.exposed = true
		}
		s.send(n, m)
	}
	n.out = rest
}

func (s *state) send(n *node, m letter) {
	if m.Kind == replica.MsgStaleRoute {
		return // a leader that hears of its end later does no less harm
	}
	m.After, m.Stamp = 0, 0
	if m.Kind.Carries() {
		m.Entries = n.log[m.First-1 : min(int(m.Last), len(n.log))]
	}
	p := &parcel{letter: m, from: n.id, to: index(m.To)}
	if p.answers() {
		p.Stamp = n.stamp(m.Kind)
	}
	content := p.sum()
	if len(m.Entries) > 0 {
		content += n.sums[int(m.First)-2+len(m.Entries)]
	}
	for _, w := range s.x.ways {
		p.alike = append(p.alike, w.sum(content, p.from, p.to))
	}
	if s.atOnce(p) {
		s.due = append(s.due, p)
		return
	}
	for _, q := range s.net {
		if q.alike[0] == p.alike[0] {
			return
		}
	}
	s.net = append(s.net, p)
}

// atOnce reports whether a message arrives as soon as it is sent: an answer, a commit mark
// (but where members change: a leader that knows of less may ask less of them), or the
// question whether a copy is still there.
func (s *state) atOnce(p *parcel) bool {
	if to := s.nodes[p.to]; p.Kind == replica.MsgFence {
		return to.fenced && !to.standing() && p.Epoch == to.promise()
	}
	if p.Kind == replica.MsgFenceAnswer && s.nodes[p.from].adopted() {
		return true // there is a later one that says more
	}
	return !s.x.Late && (p.answers() || p.Kind == replica.MsgCommitMark && s.x.Changes == 0)
}

// stamp orders a node's answers within one epoch, as the counter of the real one does,
// but gives equal ones to equal answers: until a copy has adopted the epoch its log only
// gets shorter, and then only longer. Of those that say the same, the answer to an append
// tells the most.
func (n *node) stamp(kind replica.MessageKind) uint64 {
	d := n.r.Durable()
	at := 1<<20 - uint64(d.Last())
	if n.adopted() {
		at = 1<<20 + uint64(d.Last())<<8 + uint64(d.Commit())<<1 + uint64(1-bit(d.Stranger()))
	}
	switch at <<= 2; kind {
	case replica.MsgFenceAnswer:
	case replica.MsgAppendAnswer:
		at += 2
	default:
		at++
	}
	return uint64(n.boot)<<40 + at
}

// adopted reports whether the node's log ends in the epoch that it promised.
func (n *node) adopted() bool { return n.r.Durable().View().LastEpoch == n.promise() }

// answers reports whether the message answers another.
func (p *parcel) answers() bool {
	switch p.Kind {
	case replica.MsgFenceAnswer, replica.MsgAppendAnswer, replica.MsgFetchAnswer, replica.MsgFetchBase, replica.MsgConfirmAnswer:
		return true
	}
	return false
}

// alive reports whether the message could still do something, now or later: durable
// promises only go up, and a boot that is over does not come back.
func (s *state) alive(p *parcel) bool {
	to, from := s.nodes[p.to], s.nodes[p.from]
	switch {
	case p.Kind == replica.MsgFetch && !s.x.Again && (from.role != replica.Copying || from.promise() != p.Epoch),
		p.Kind == replica.MsgFetchAnswer && to.role != replica.Copying:
		return false // the candidate has what it asked for
	case p.answers():
		return to.standing() && p.Epoch == to.promise() && p.Stamp > to.heard[p.from]
	case s.x.Again:
		return true
	case p.Epoch < to.vowed:
		return false
	case p.Kind == replica.MsgFence:
		return from.standing() && from.promise() == p.Epoch
	case p.ToBoot != to.boot:
		return false
	case p.Epoch != to.promise():
		return true
	case p.Kind == replica.MsgReconcile:
		return !to.met
	case p.Kind == replica.MsgAppend:
		return int(p.Last) > len(to.log) || p.Commit > to.r.Durable().Commit()
	case p.Kind == replica.MsgCommitMark:
		return p.Commit > to.r.Durable().Commit()
	}
	return true
}

// useful reports whether the message does something now.
func (s *state) useful(p *parcel) bool {
	to := s.nodes[p.to]
	if s.x.Fresh && to.r.Durable().Lineage() == 0 {
		return false // A broker reads the row first.
	}
	if p.Kind == replica.MsgFence && p.Epoch == to.promise() {
		return !to.fenced && !to.standing()
	}
	return p.Epoch >= to.promise() || s.x.Again
}

func (n *node) promise() meta.Epoch { return n.r.Durable().Promise() }

// deliver lets a message arrive.
func (s *state) deliver(p *parcel) {
	n := s.touch(p.to)
	switch {
	case p.answers():
		if !s.atOnce(p) {
			n.heard[p.from] = max(n.heard[p.from], p.Stamp)
		}
	case p.Kind == replica.MsgFence:
		if p.Epoch > n.promise() {
			clear(n.heard)
			n.met = false
		}
		n.fenced = true
	case p.Kind == replica.MsgReconcile:
		n.met = n.met || p.Epoch == n.promise()
	}
	s.step(p.to, &p.Message)
}

func (p *parcel) String() string {
	return fmt.Sprintf("%s of epoch %d from %d to %d (first %d, last %d, commit %d)", p.Kind, p.Epoch, p.from, p.to, p.First, p.Last, p.Commit)
}
