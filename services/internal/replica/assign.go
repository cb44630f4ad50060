package replica

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
)

// assign takes the shard's row: what it says of incarnation, then lineage, then
// epoch, is never lower than what was seen before.
func (r *Replica) assign(a *Assignment) {
	if r.role == Poisoned || r.role == Stopped {
		return
	}
	if a.Shard != r.shard || r.Outdated(a) {
		return
	}
	r.now = max(r.now, a.Now)
	if a.Epoch != r.row.Epoch || a.Leader != r.row.Leader || a.Boot != r.row.Boot || a.Lineage != r.row.Lineage {
		r.row = *a
		r.stepDown(nil)
	}
	r.row, r.known = *a, true
	r.row.Members = slices.Clone(a.Members)
	slices.SortFunc(r.row.Members, meta.Member.Compare)
	r.why = nil
	r.reseat()
	if !r.settle() {
		return
	}
	r.readmit()
	r.stand()
}

// Outdated reports whether the replica has been given a newer row than that of an assignment.
func (r *Replica) Outdated(a *Assignment) bool { return r.known && r.older(a) }

func (r *Replica) older(a *Assignment) bool {
	switch {
	case a.Revision != r.row.Revision:
		return a.Revision < r.row.Revision
	case a.Lineage != r.row.Lineage:
		return a.Lineage < r.row.Lineage
	default:
		return a.Epoch < r.row.Epoch
	}
}

// settle brings the copy into the row's lineage: a base is installed, a re-formed
// log is taken over, an empty copy just begins. It reports whether the copy is of
// the row's lineage then; one that is not is set aside.
func (r *Replica) settle() bool {
	a, d := &r.row, r.d
	switch {
	case a.Reform != nil && d.lineage == a.Reform.From && d.lineage < a.Lineage && !d.broken && d.epochAt(a.Reform.LSN) == a.Reform.Epoch:
		return r.reform(a.Reform)
	case a.Base != nil && d.lineage != 0 && d.lineage < a.Lineage && d.tail.lsn > a.Base.LSN && r.alone() && !d.Contradicts(a.Base):
		r.stop(fmt.Errorf("the catalog's base at LSN %d would drop entries up to LSN %d from this replica, the shard's only member: re-form the shard from the replica instead", a.Base.LSN, d.tail.lsn))
		return false
	case a.Base != nil && (d.lineage < a.Lineage || d.lineage == a.Lineage && d.below(a.Base)):
		return r.install(a.Base)
	case d.lineage == a.Lineage:
		return true
	case d.lineage == 0 && d.tail.lsn == 0: // also a broken copy: it stays a stranger
		l := d.local()
		l.lineage, l.instance = a.Lineage, a.Instance
		if r.followsFirstEpoch() {
			l.promise = max(l.promise, firstEpoch)
		}
		r.writeLocal(l)
		return r.role != Stopped
	case d.lineage < a.Lineage:
		r.why = fmt.Errorf("this replica has lineage %d, but the shard has lineage %d: the replica is set aside", d.lineage, a.Lineage)
		return false
	default:
		return false
	}
}

// below reports whether the log does not go on from a base: it ends there or before,
// as that of a copy that slept through a hibernation, or has other entries there.
func (d *Durable) below(b *Base) bool {
	if d.start > b.LSN || d.tail.lsn <= b.LSN {
		return d.start <= b.LSN
	}
	return d.Contradicts(b)
}

// endsClosed reports whether the log has entries and ends in a closed epoch.
func (d *Durable) endsClosed() bool {
	return d.start <= d.tail.lsn && d.tail.closed != 0 && d.tail.closed == d.tail.epoch
}

// Contradicts reports whether this log has another entry at a base's LSN than the base has.
// A base is committed, so this log's entries from there on never were.
func (d *Durable) Contradicts(b *Base) bool {
	s, err := b.state(d.state.expiry)
	at := d.epochAt(b.LSN)
	return err == nil && at != 0 && at != s.epoch
}

// install takes a base whole: one record.
func (r *Replica) install(b *Base) bool {
	n := installation{base: *b, lineage: r.row.Lineage, instance: r.d.instance, stranger: r.d.stranger}
	if n.instance == 0 {
		n.instance = r.row.Instance
	}
	if r.d.lineage != 0 && r.d.lineage != r.row.Lineage {
		n.stranger = false // another lineage begins here: nothing of before is owed
	}
	return r.replace(&n)
}

// replace writes the base record that puts another log in the place of this one.
func (r *Replica) replace(n *installation) bool {
	if _, err := n.base.state(r.d.state.expiry); err != nil {
		r.stop(err)
		return false
	}
	from := len(r.out.records)
	r.record(Record{Kind: KindBase, LSN: n.base.LSN, Data: n.encode()})
	r.write(from, true)
	r.marked = n.base.LSN
	return r.role != Stopped
}

// reform goes on in the next lineage from an entry that this copy holds.
func (r *Replica) reform(f *Reform) bool {
	if f.LSN < r.d.state.lsn {
		r.stop(fmt.Errorf("re-forming at LSN %d would drop entries committed up to %d", f.LSN, r.d.state.lsn))
		return false
	}
	from := len(r.out.records)
	if f.LSN < r.d.tail.lsn {
		r.record(Record{Kind: KindTruncate, LSN: f.LSN})
	}
	l := r.d.local()
	l.lineage, l.stranger = r.row.Lineage, false
	r.record(Record{Kind: KindState, Data: l.encode()})
	r.write(from, true)
	r.marked = l.commit
	return r.role != Stopped
}

// readmit ends a copy's time as a stranger: it has adopted an epoch in full, durably.
// In full means up to the leader's end when the leader measured this boot of the
// copy: the opening entry alone would not do, since the copy may have acknowledged
// entries of this very epoch and lost them. Now it lacks nothing that it ever
// acknowledged. Whether it counts is the row's word still, which names storage ids.
func (r *Replica) readmit() {
	if r.d.stranger && r.whole != 0 && r.durable >= r.whole && r.adopted() {
		r.absolve()
	}
}

func (r *Replica) absolve() {
	l := r.d.local()
	l.stranger = false
	r.writeLocal(l)
}

// alone reports whether this copy is the row's only member.
func (r *Replica) alone() bool { return len(r.row.Members) == 1 && r.row.Members[0] == r.cfg.Self }

// stand begins a tenure when the row's epoch was granted to this boot and was not
// promised before: an epoch is led by one boot, once.
func (r *Replica) stand() {
	a := &r.row
	if r.role != Following || a.Epoch == 0 || !r.same(a.Leader, r.cfg.Self) {
		return
	}
	if r.cfg.Twins.ResumeEpoch {
		if a.Epoch < r.d.promise {
			return
		}
	} else if a.Boot != r.cfg.Boot || a.Epoch <= r.d.promise {
		return
	}
	r.tenure = tenure{epoch: a.Epoch, standing: true}
	r.seats()
	l := r.d.local()
	l.promise = a.Epoch
	r.role = Promising
	r.following = following{}
	r.writeLocal(l)
	r.promiseSeq = r.seq
}
