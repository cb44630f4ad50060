package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
)

// appendEntry puts an entry at the end of the log and returns its header. The
// append time never goes back within a shard.
func (r *Replica) appendEntry(kind entry.Kind, payload []byte, now meta.Micros, sync bool) entry.Header {
	t := r.d.tail
	level := r.row.Level
	if level == 0 {
		level = entry.Level
	}
	e := entry.Entry{Header: entry.Header{
		Kind: kind, Level: level, Lineage: r.d.lineage, Epoch: r.epoch, LSN: t.lsn + 1, Offset: t.next, Time: max(now, t.time),
	}, Payload: payload}
	if kind == entry.Batch {
		stampBatch(payload, e.Offset, e.Epoch)
		if len(payload) >= batch.SumFrom {
			e.PayloadSum = batch.Sum(payload)
		}
	}
	r.flowing = r.cfg.Limits.HoldCommit && frequent(kind)
	from := len(r.out.records)
	r.recordMark()
	r.record(Record{Kind: KindEntry, Entry: e})
	r.write(from, sync)
	return e.Header
}

// frequent reports whether clients append entries of a kind one after the other. Followers learn at once
// that any other entry is committed, because it may end a transaction or free their logs.
func frequent(kind entry.Kind) bool {
	return kind == entry.Batch || kind == entry.Position || kind == entry.Group || kind == entry.Queue
}

// onFenceAnswer takes a promise. From another boot or instance than before it
// drops whatever was believed of that copy.
func (r *Replica) onFenceAnswer(p *peer, m *Message) {
	if p.fenced && p.boot == m.Boot && p.instance == m.Instance {
		p.missed = 0
		if m.Stamp > p.stamp {
			p.learner = m.Adopted && m.Round == p.seated
			if p.stranger = m.Stranger; m.Last < p.match {
				r.distrust(p, m.Last)
			} else if !p.reconciled || r.lacks(p) || m.Stranger {
				// It may have installed a base since; a stranger must be measured after that.
				p.reconciled, p.vector, p.last = false, m.Vector, m.Last
			}
		}
		p.stamp = max(p.stamp, m.Stamp)
		return
	}
	if p.known != 0 && m.Boot != p.known && !r.cfg.Twins.LateAnswers {
		return // an answer from before its restart, still under way
	}
	r.forget(p)
	*p = peer{
		member: p.member, seat: p.seat, seated: p.seated, learner: m.Adopted && m.Round == p.seated, known: p.known, fenced: true, boot: m.Boot, instance: m.Instance, stamp: m.Stamp, stranger: m.Stranger,
		vector: m.Vector, first: m.First, last: m.Last, commit: m.Commit, reconciled: startsEmpty(m),
	}
}

// connected drops what is believed of a broker's copy that is not that copy any
// more, and fences what is there now.
func (r *Replica) connected(in Connected) {
	if r.cfg.Twins.TrustCursor {
		return
	}
	for i := range r.peers {
		p := &r.peers[i]
		if p.self || p.member.Broker != in.Peer.Broker || r.role == Promising || p.fenced && p.boot == in.Boot && p.member == in.Peer {
			continue
		}
		r.forget(p)
		if p.known = in.Boot; p.member != in.Peer {
			p.now = in.Peer.Storage
		}
		r.fence(p)
	}
}

// forget drops what is believed of a copy. A candidate that copies from it chooses again.
func (r *Replica) forget(p *peer) {
	if r.role == Copying && p == &r.peers[r.best] {
		r.role = Fencing
		for i := range r.peers {
			if own := &r.peers[i]; own.self { // copying may have truncated or extended this log
				own.vector, own.first, own.last = r.vector(), r.d.first(), r.d.tail.lsn
			}
		}
	}
	if r.named == p.member {
		r.named = meta.Member{}
	}
	*p = peer{member: p.member, seat: p.seat, seated: p.seated}
}

// distrust takes a copy out of the count: it ends below what it acknowledged.
func (r *Replica) distrust(p *peer, last meta.LSN) {
	p.lost = true
	r.out.Alarm = meta.Errorf(meta.ErrStranger, "shard %s: replica %s acknowledged up to LSN %d and now ends at %d: it is not counted", r.shard, p.member, p.match, last)
}

func (r *Replica) onAppendAnswer(p *peer, m *Message) {
	if r.role != Opening && r.role != Leading {
		return
	}
	p.asked, p.age = 0, 0
	if m.Vector != nil && !p.adopted {
		p.reconciled, p.vector, p.last = false, m.Vector, m.Last
		return
	}
	if m.Last < p.match {
		if m.Stamp > p.stamp {
			r.distrust(p, m.Last)
		}
		return
	}
	if m.Stamp > p.stamp {
		p.stranger = m.Stranger
	}
	p.reconciled = true
	p.match = min(m.Last, r.d.tail.lsn)
	p.adopted = m.Adopted && p.match >= r.openLSN
	p.commit = max(p.commit, min(m.Commit, p.match))
}

// holds is how far a member counts toward a commit.
func (r *Replica) holds(p *peer) meta.LSN {
	t := &r.cfg.Twins
	switch {
	case !p.counts(t):
		return 0
	case p.self:
		return r.ownEnd()
	case p.adopted:
		return p.match
	case t.CountUnadopted:
		return max(p.match, p.last)
	}
	return 0
}

func (r *Replica) held(p *peer) uint64 { return uint64(r.holds(p)) }

// copied counts a member by its copies alone: the twin of held.
func (r *Replica) copied(p *peer) uint64 { return max(r.held(p), uint64(p.match)) }

// commit moves the mark to what a majority of adopters holds, once that reaches
// the opening entry: nothing inherited is committed before.
func (r *Replica) commit() {
	if r.absolved != 0 && r.synced >= r.absolved {
		r.absolved = 0
		for i := range r.peers {
			p := &r.peers[i]
			p.stranger = p.stranger && !p.self
		}
	}
	of, least := r.held, r.openLSN
	if r.cfg.Twins.CommitByCopies {
		of, least = r.copied, 0
	}
	if at := meta.LSN(r.agreed(of)); at >= least {
		r.d.advance(at)
	}
}

// drive sends a member what it needs next, one message at a time.
func (r *Replica) drive(p *peer) {
	if p.self || p.lost {
		return
	}
	if p.adopted && p.sentRound < r.round {
		p.sentRound = r.round
		r.send(r.addressed(p, Message{Kind: MsgConfirm, Round: r.round}))
	}
	if p.asked != 0 {
		return
	}
	switch {
	case !p.fenced:
		r.fence(p)
	case r.lacks(p):
		r.sendBase(p)
	case !p.reconciled:
		r.reconcile(p)
	case p.match < r.d.tail.lsn:
		r.ship(p)
	case p.commit < min(r.d.state.lsn, p.match) && p.adopted && !r.flowing:
		r.ask(p, Message{Kind: MsgCommitMark, Commit: r.d.state.lsn})
		if r.cfg.Twins.MarkOnce {
			p.commit = r.d.state.lsn
		}
	}
}

func (r *Replica) ask(p *peer, m Message) {
	p.asked, p.age = m.Kind, 0
	r.send(r.addressed(p, m))
}

func (r *Replica) addressed(p *peer, m Message) Message {
	m.To, m.ToBoot, m.Epoch, m.Instance = p.member, p.boot, r.epoch, p.instance
	return m
}

// reconcile sends the vector, which ends with the opening entry: else a follower
// with a longer tail of the epoch before would keep it.
func (r *Replica) reconcile(p *peer) {
	v, last := r.vector(), r.d.tail.lsn
	if r.cfg.Twins.VectorTooEarly {
		v = v[:len(v)-1]
	}
	r.ask(p, Message{Kind: MsgReconcile, Vector: v, Last: last})
}

// ship names the entries that a follower lacks. They leave before they are durable
// here: the follower's copy counts for itself.
func (r *Replica) ship(p *peer) {
	r.ask(p, Message{
		Kind: MsgAppend, PrevLSN: p.match, PrevEpoch: r.d.epochAt(p.match),
		First: p.match + 1, Last: r.d.tail.lsn, Commit: r.d.state.lsn,
	})
}

// probe asks a copy whether it is still the same boot, and still a stranger.
func (r *Replica) probe(p *peer) {
	asked := p.asked
	p.missed++
	if r.fence(p); p.fenced {
		p.asked = asked
	}
}

// resendToActive repeats the requests whose answers an append's answer does not replace. A follower
// of a busy shard is never silent for long enough to get them again otherwise.
func (r *Replica) resendToActive(p *peer) {
	p.ticks, p.sentRound = 0, p.confirmed
	if p.fenced && r.leaving(p) {
		asked, age := p.asked, p.age // A lost append must still time out.
		r.fence(p)
		p.asked, p.age = asked, age
	}
}

// tick counts the time of unanswered messages and sends them again.
func (r *Replica) tick() {
	if !r.standing {
		return
	}
	r.flowing = false
	if r.role == Copying {
		if r.fetched++; r.fetched >= r.cfg.Limits.Resend {
			if r.baseless {
				r.named = r.peers[r.best].member
			}
			r.fetch()
		}
	}
	for i := range r.peers {
		p := &r.peers[i]
		if p.self || r.role == Promising {
			continue
		}
		p.ticks++
		if p.age++; p.age < r.cfg.Limits.Resend {
			if p.ticks >= r.cfg.Limits.Resend {
				r.resendToActive(p)
			}
			continue
		}
		p.age, p.ticks = 0, 0
		chosen := p.member == r.named || r.role == Copying && i == r.best
		if chosen && p.missed >= patience {
			r.forget(p) // the others may be a majority without it
		}
		if p.asked != 0 || !p.fenced || r.role == Copying || chosen || p.stranger || r.change != nil {
			r.probe(p)
		}
		if p.fenced {
			p.asked, p.sentRound = 0, p.confirmed
		}
		if p.match+1 < r.d.start {
			p.reconciled = false // it may have installed a base by now
		}
	}
}
