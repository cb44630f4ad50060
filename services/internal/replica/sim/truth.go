package sim

import (
	"bytes"
	"hash/crc32"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
)

// truth is what was committed of one creation of the stream, in the order in which
// it first was. All that any copy ever says is held against it.
type truth struct {
	w     *world
	shard meta.ShardID
	log   []fact // by LSN, from 1
	next  meta.Offset
	time  meta.Micros // of the last batch
	tail  meta.Offset // the highest end that a client was told
	ops   map[string]*op
	seqs  map[int64]int32 // the next sequence of each producer
	led   []leadership
	token string

	closedAt   meta.LSN // The entry that closed the shard for good, or 0.
	closeAcked bool

	members []meta.Member // as the catalog had them last
	whole   map[meta.StorageID]*vouched

	entries []entry.Entry // since the archived end
	fold    *replica.Refold
	mark    meta.LSN // the newest that applied
	state   []byte   // and what it carries
	base    *replica.Base
	covered meta.Offset // below it, records are in written manifests
	ends    map[meta.LSN]meta.Offset
}

// fact is an entry as it is compared.
type fact struct {
	entry.Header
	sum uint32
}

func factOf(e *entry.Entry) fact { return fact{e.Header, crc32.ChecksumIEEE(e.Payload)} }

// vouched is what one copy of the data holds durably and counts with.
type vouched struct {
	base   meta.LSN
	epochs []meta.Epoch // of the entries above the base
}

func (v *vouched) holds(epoch meta.Epoch, lsn meta.LSN) bool {
	return v != nil && (lsn <= v.base || int(lsn-v.base) <= len(v.epochs) && v.epochs[lsn-v.base-1] == epoch)
}

type leadership struct {
	epoch meta.Epoch
	host  int
	boot  meta.BootNonce
}

func (w *world) truthOf(i meta.Incarnation) *truth {
	for len(w.truths) < int(i) {
		t := &truth{w: w, shard: shardOf(meta.Incarnation(len(w.truths) + 1)), ops: map[string]*op{}, seqs: map[int64]int32{}, whole: map[meta.StorageID]*vouched{}, ends: map[meta.LSN]meta.Offset{}}
		t.fold, _ = replica.NewRefold(nil, expiry) // without a state before it there is nothing to fail
		w.truths = append(w.truths, t)
	}
	return w.truths[i-1]
}

// leads notes who serves an epoch: one boot of one broker.
func (t *truth) leads(h *host, c *held) {
	if !c.status.Serving {
		return
	}
	i := slices.IndexFunc(t.led, func(l leadership) bool { return l.epoch == c.status.Epoch })
	switch {
	case i < 0:
		t.led = append(t.led, leadership{c.status.Epoch, h.id, h.boot})
	case t.led[i].host != h.id || t.led[i].boot != h.boot:
		t.w.violation("epoch %d is led by host %d and by host %d, or by two boots of it", c.status.Epoch, t.led[i].host, h.id)
	}
}

// vouch notes how far a copy holds its log durably.
func (t *truth) vouch(h *host, c *held, upto meta.LSN) {
	c.sure = max(c.sure, min(upto, c.last()))
	if c.r.Durable().Stranger() {
		return
	}
	v := t.whole[h.disk.storage]
	if v == nil {
		v = &vouched{}
		t.whole[h.disk.storage] = v
	}
	if v.base != c.base {
		v.base, v.epochs = c.base, nil
	}
	n := max(0, min(len(v.epochs), int(c.sure-c.base)))
	for n > 0 && v.epochs[n-1] != c.log[n-1].Epoch { // cut since
		n--
	}
	v.epochs = v.epochs[:n]
	for l := n; l < int(c.sure-c.base); l++ {
		v.epochs = append(v.epochs, c.log[l].Epoch)
	}
}

// majority checks that enough members hold an entry.
func (t *truth) majority(members []meta.Member, of int, epoch meta.Epoch, lsn meta.LSN, what string) {
	n := 0
	for _, m := range members {
		if t.whole[m.Storage].holds(epoch, lsn) {
			n++
		}
	}
	if n <= of/2 {
		t.w.violation("%s: LSN %d of epoch %d, held by %d of %d: %v", what, lsn, epoch, n, of, members)
	}
}

// moved checks that a majority of new members holds all that is committed.
func (t *truth) moved(members []meta.Member) {
	if t.members = members; len(t.log) > 0 {
		n := len(t.log)
		t.majority(members, len(members), t.log[n-1].Epoch, meta.LSN(n), "members change")
	}
}

// commit holds what a copy believes to be committed against what any did before.
func (t *truth) commit(h *host, c *held) {
	at := c.r.Durable().Commit()
	for l := max(c.seen, c.base) + 1; l <= at; l++ {
		e := &c.log[l-c.base-1]
		f := factOf(e)
		if int(l) > len(t.log) {
			t.first(h, c, at)
			t.learn(e, f)
		} else if t.log[l-1] != f {
			t.w.violation("%s: LSN %d was committed as %+v, %s has %+v", t.shard, l, t.log[l-1], h.broker, f)
		}
	}
	c.seen = max(c.seen, at)
}

// first checks a commit that nobody knew of: a leader's, through an entry of its own
// epoch, which a majority of the members holds.
func (t *truth) first(h *host, c *held, at meta.LSN) {
	e := &c.log[at-c.base-1]
	if c.status.Role != replica.Leading && c.status.Role != replica.Opening {
		t.w.violation("%s, %s, believes LSN %d to be committed, which no leader committed", h.broker, c.status.Role, at)
	}
	if e.Epoch != c.status.Epoch {
		t.w.violation("%s leads epoch %d and commits LSN %d of epoch %d by copies alone", h.broker, c.status.Epoch, at, e.Epoch)
	}
	// A leader that does not know who the members are can't commit any more.
	// Nor does a copy count of which it was told that its broker runs with another one.
	t.majority(slices.DeleteFunc(slices.Clone(t.members), func(m meta.Member) bool {
		met := h.met[t.w.host(m.Broker).id]
		return met.Broker != "" && met != m
	}), len(t.members), e.Epoch, at, string(h.broker)+" commits")
}

// learn takes the next committed entry.
func (t *truth) learn(e *entry.Entry, f fact) {
	w := t.w
	if int(e.LSN) != len(t.log)+1 || e.Offset != t.next || e.Kind == entry.Batch && e.Time < t.time {
		w.violation("%s: entry %+v after LSN %d, next offset %d", t.shard, f, len(t.log), t.next)
	}
	if t.base != nil && e.LSN == t.base.LSN+1 { // the log goes on from the bucket
		t.entries = nil
		t.fold.Rebase(t.base.LSN, t.base.Mark)
		t.covered = t.next
	}
	t.log = append(t.log, f)
	t.entries = append(t.entries, *e)
	w.report.Commits++
	if e.Kind == entry.Batch {
		t.time = e.Time
	}
	switch e.Kind {
	case entry.Batch:
		t.store(e)
	case entry.Fence:
		if p, err := entry.DecodeFence(e.Payload); err == nil {
			t.token = p.Token
		}
	case entry.Note:
		if p, err := entry.DecodeNote(e.Payload); err == nil && p.Close && t.closedAt == 0 {
			t.closedAt = e.LSN
		}
	case entry.Mark:
		t.archive(e)
	case entry.Confirm:
		if p, err := entry.DecodeConfirm(e.Payload); err == nil {
			t.covered = max(t.covered, t.ends[p.Mark])
		}
	}
}

// store takes a committed batch: sent in this creation, once, in its producer's order.
func (t *truth) store(e *entry.Entry) {
	info, err := batch.Parse(e.Payload)
	o := t.ops[string(e.Payload[batch.HeaderSize:])]
	switch {
	case err != nil:
		t.w.violation("LSN %d: %v", e.LSN, err)
	case o == nil:
		t.w.violation("%s: LSN %d holds a batch that nobody sent to it", t.shard, e.LSN)
	case o.lsn != 0:
		t.w.violation("%s is stored at LSN %d and again at %d", o.name, o.lsn, e.LSN)
	case t.closedAt != 0:
		t.w.violation("%s is stored at LSN %d, after the close at LSN %d", o.name, e.LSN, t.closedAt)
	case o.refused:
		t.w.violation("%s was refused, and is committed at LSN %d", o.name, e.LSN)
	case o.expected != nil && *o.expected != e.Offset || o.token != nil && *o.token != t.token:
		t.w.violation("%s is stored at offset %d under token %q, against its condition", o.name, e.Offset, t.token)
	case info.Producer.Idempotent() && info.Producer.Sequence != t.seqs[info.Producer.ID]:
		t.w.violation("%s: sequence %d is stored when %d is next", o.name, info.Producer.Sequence, t.seqs[info.Producer.ID])
	}
	o.lsn, o.at, o.time = e.LSN, e.Offset, e.Time
	t.next += meta.Offset(info.Count)
	if info.Producer.Idempotent() {
		t.seqs[info.Producer.ID] = batch.NextSequence(info.Producer.Sequence, info.Count)
	}
}

// archive takes a committed mark. One that applies carries the fold to its end.
func (t *truth) archive(e *entry.Entry) {
	m, err := entry.DecodeMark(e.Payload)
	if err != nil {
		t.w.violation("LSN %d: %v", e.LSN, err)
	}
	if m.Start != t.entries[0].LSN || m.Parent != t.mark {
		return
	}
	for i := range t.entries[:m.End-m.Start] {
		if err := t.fold.Apply(&t.entries[i]); err != nil {
			t.w.violation("LSN %d does not fold: %v", t.entries[i].LSN, err)
		}
	}
	if !bytes.Equal(t.fold.State().Encode(), m.State) {
		t.w.violation("the mark at LSN %d does not carry the fold to LSN %d", e.LSN, m.End-1)
	}
	t.entries, t.mark, t.state = t.entries[m.End-m.Start:], e.LSN, m.State
	t.ends[e.LSN] = t.fold.State().NextOffset()
}

// cut checks that nothing committed is truncated.
func (t *truth) cut(h *host, c *held, last meta.LSN) {
	for l := last + 1; l <= c.last() && int(l) <= len(t.log); l++ {
		if factOf(&c.log[l-c.base-1]) == t.log[l-1] {
			t.w.violation("%s cuts its log after LSN %d, and with it LSN %d, which is committed", h.broker, last, l)
		}
	}
}
