package replica

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// tenure is what a candidate or leader knows; a crash or a deposition drops it.
type tenure struct {
	standing   bool
	epoch      meta.Epoch
	peers      []peer // one a member, sorted; this copy too when it is one; and a learner
	shared     bool   // there was another copy than this one
	change     *change
	promiseSeq uint64
	absolved   uint64 // the write that ended this leader's time as a stranger; 0: none under way

	named    meta.Member // a better copy that can't be copied: it should lead
	best     int         // Copying: the peer that is copied from
	goal     meta.LSN    // Copying: until here
	fetched  int         // Copying: ticks since the last fetch
	baseless bool        // Copying: this log ends below the best one's start

	openLSN meta.LSN
	round   uint64 // of confirmations
	flowing bool   // another entry is expected soon: see Limits.HoldCommit
}

// peer is what a tenure believes of one member's copy. It all belongs to one boot
// and one instance; when either changes it is dropped.
type peer struct {
	member   meta.Member
	self     bool
	seat     seat
	seated   uint64         // names the seat: a copy that had one before begins anew
	known    meta.BootNonce // of its broker, as the last connection told; 0: none did
	boot     meta.BootNonce // that promised
	instance uint64
	stamp    uint64         // of the newest answer
	now      meta.StorageID // of its broker, when that is another one; zero: it is not
	missed   int            // how many times in a row a message was sent again

	fenced   bool // promised this epoch
	stranger bool
	learner  bool // its broker does not forget it while this epoch lasts
	lost     bool // ended below what it had acknowledged
	vector   meta.Vector
	first    meta.LSN // its log's start
	last     meta.LSN // its durable end when it was fenced
	commit   meta.LSN // the highest mark it is known to have

	reconciled bool     // what it holds up to match is ours
	match      meta.LSN // durably held
	adopted    bool     // holds the opening entry durably
	confirmed  uint64   // newest round it answered
	sentRound  uint64   // newest round it was asked

	asked MessageKind // what is under way, 0: nothing
	age   int         // ticks since
	ticks int         // since the last resend; unlike age, no message resets it
}

func (p *peer) counts(t *Twins) bool { return p.fenced && !p.lost && (!p.stranger || t.CountStrangers) }

// quorum is how many of so many members must agree.
func (r *Replica) quorum(members int) int {
	n := majority(members)
	if r.cfg.Twins.MajorityShort {
		n = max(n-1, 1)
	}
	return n
}

// promising waits for its own promise to be durable, then fences every member.
// This copy is fenced by the same act, and counts if it is a member and whole.
func (r *Replica) promising() {
	if r.synced < r.promiseSeq {
		return
	}
	for i := range r.peers {
		p := &r.peers[i]
		if !p.self {
			r.fence(p)
			continue
		}
		p.fenced, p.boot, p.instance, p.stranger = true, r.cfg.Boot, r.d.instance, r.d.stranger
		p.vector, p.first, p.last, p.commit = r.vector(), r.d.first(), r.durable, r.d.state.lsn
	}
	r.role = Fencing
}

func (r *Replica) fence(p *peer) {
	m := Message{Kind: MsgFence, To: p.member, Epoch: r.epoch, Round: p.seated, After: r.promiseSeq}
	if r.row.Base != nil {
		m.Floor = r.row.Base.LSN
	}
	p.asked, p.age = MsgFence, 0
	r.send(m)
}

// fencing waits for a majority of promises, then looks for the best log among them.
func (r *Replica) fencing() {
	fenced, best := 0, -1
	var mark meta.LSN
	for i := range r.peers {
		p := &r.peers[i]
		if !p.counts(&r.cfg.Twins) {
			continue
		}
		fenced++
		mark = max(mark, p.commit)
		if best < 0 || r.better(p, &r.peers[best]) {
			best = i
		}
	}
	if fenced < r.quorum(len(r.peers)) {
		return
	}
	r.named = meta.Member{}
	b := &r.peers[best]
	switch own := r.d; {
	case mark > b.last:
		r.stop(fmt.Errorf("a member knows entries up to LSN %d to be committed, but the best log of a majority, %s, ends at %d", mark, b.member, b.last))
	case !own.broken && own.tail.lsn == b.last && own.tail.epoch == b.vector.EpochAt(b.last):
		r.open()
	default:
		r.copyFrom(best)
	}
}

func (r *Replica) better(a, b *peer) bool {
	ae, be := a.vector.EpochAt(a.last), b.vector.EpochAt(b.last)
	if r.cfg.Twins.BestByLSN {
		ae, be = 0, 0
	}
	return Better(ae, a.last, be, b.last)
}

// copyFrom makes this log a prefix of the best one and asks for the rest, and before
// that for the best one's base if the two do not meet.
func (r *Replica) copyFrom(best int) {
	b := &r.peers[best]
	agreed, known := r.agrees(b.vector, b.last)
	switch {
	case r.d.broken:
		r.named = b.member
		return
	case known && agreed < r.d.state.lsn:
		r.stop(fmt.Errorf("the best log, %s, differs after LSN %d, but this replica knows entries up to %d to be committed", b.member, agreed, r.d.state.lsn))
		return
	}
	r.baseless = !known || agreed+1 < b.first
	if known && agreed < r.d.tail.lsn {
		from := len(r.out.records)
		r.record(Record{Kind: KindTruncate, LSN: agreed})
		r.write(from, true)
	}
	r.best, r.goal, r.fetched = best, b.last, 0
	r.role = Copying
	r.fetch()
}

func (r *Replica) fetch() {
	r.fetched = 0
	first := r.d.tail.lsn + 1
	if r.baseless {
		first = 0
	}
	if first <= r.goal {
		b := &r.peers[r.best]
		r.send(Message{Kind: MsgFetch, To: b.member, ToBoot: b.boot, Instance: b.instance, Epoch: r.epoch, First: first, Last: r.goal})
	}
}

// copying waits until the log reaches the best one's end.
func (r *Replica) copying() {
	if r.d.tail.lsn == r.goal && !r.baseless {
		r.open()
	}
}

func (r *Replica) onFetchAnswer(m *Message) {
	if r.role != Copying || r.baseless || m.Epoch != r.epoch || m.From != r.peers[r.best].member || len(m.Entries) == 0 {
		return
	}
	if m.Entries[0].LSN > r.d.tail.lsn+1 || m.PrevLSN > r.d.tail.lsn {
		return
	}
	from, next := len(r.out.records), r.d.tail.lsn+1
	for i := range m.Entries {
		if e := &m.Entries[i]; e.LSN == next && e.LSN <= r.goal {
			r.record(Record{Kind: KindEntry, Entry: *e})
			next++
		}
	}
	if len(r.out.records) > from {
		r.write(from, false)
		if r.role == Copying {
			r.fetch()
		}
	}
}

// open appends the epoch's opening entry after the log that was chosen.
func (r *Replica) open() {
	s := &r.d.state
	if len(s.vector)+r.d.over.len() >= meta.MaxVector && len(r.d.Vector()) >= meta.MaxVector {
		r.why = meta.Errorf(meta.ErrExhausted, "the epoch vector has %d pairs and nothing below is archived: archive the shard's log before another election", meta.MaxVector)
		return
	}
	if lsn := r.d.openingOf(r.epoch); lsn != 0 {
		r.openLSN, r.role = lsn, Opening // only a resumed epoch has one already
		return
	}
	p := entry.OpenPayload{Leader: r.cfg.Self, Boot: r.cfg.Boot}
	r.openLSN = r.d.tail.lsn + 1
	for i := range r.peers {
		q := &r.peers[i]
		q.asked, q.age = 0, 0
	}
	r.role = Opening
	r.appendEntry(entry.Open, p.Encode(), r.now, true)
	if r.epoch == firstEpoch { // Its commit shows readers nothing, and the first batch usually follows at once.
		r.flowing = r.cfg.Limits.HoldCommit
	}
}

// ownEnd is how far this copy counts: up to what is durable.
func (r *Replica) ownEnd() meta.LSN {
	if r.cfg.Twins.CountUnsynced {
		return r.d.tail.lsn
	}
	return r.durable
}

// opened waits until the opening entry is durable here: only then does the epoch
// serve. A stranger has adopted its own epoch in full then, after the best log of a
// majority that did without it; it counts once that is written.
func (r *Replica) opened() {
	if r.ownEnd() < r.openLSN {
		return
	}
	r.role = Leading
	if r.d.stranger {
		r.absolve()
		r.absolved = r.seq
	}
}
