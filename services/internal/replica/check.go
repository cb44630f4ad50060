package replica

import (
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// verdict is what the client table says of a batch, at the end of the log.
type verdict struct {
	duplicate bool
	forgotten bool // a duplicate older than the window
	offset    meta.Offset
	time      meta.Micros
	lsn       meta.LSN // the pending entry it is a duplicate of; 0: a committed one
	err       error
	unknown   bool // err, but it may have been applied and forgotten
	known     bool // the producer is in the table or above it
	grows     bool // storing it makes the table larger
}

// judge holds a batch against what its producer sent before: first what is pending
// above the commit mark, newest first, then the table.
func (d *Durable) judge(b *batchHeader, p *Propose) verdict {
	c := d.state.table.find(b.producer)
	at := d.over.last[b.producer]
	var next int32
	switch {
	case at != 0:
		newest := &d.over.at(at).batch
		next = seqAfter(newest.seq, newest.count)
		if v := b.against(newest.epoch, next, p.maySkip(d.over.at(at).offset)); v.known {
			v.grows = true
			return v
		}
	case c != nil:
		next = c.next()
		if v := b.against(c.epoch, next, p.maySkip(c.batches[len(c.batches)-1].offset)); v.known {
			v.grows = len(c.batches) < window
			return v
		}
	case p.NotBefore != 0 && d.state.mayHaveForgotten(p.NotBefore):
		return b.unknownProducer()
	case p.Relaxed && p.Follows:
		gap := &meta.SequenceGap{Producer: b.producer, ProducerEpoch: b.epoch, Got: b.seq}
		return verdict{err: fmt.Errorf("an earlier batch was not stored: %w", gap)}
	case b.seq == 0 || p.Relaxed:
		return verdict{grows: true}
	default:
		return b.unknownProducer()
	}
	return d.behind(b, c, at, next, p.Relaxed)
}

// maySkip reports whether a batch may skip sequences, given the offset of its producer's last one. The batches
// in between may have been acknowledged in an earlier lineage, so the producer cannot send them again.
func (p *Propose) maySkip(last meta.Offset) bool { return last < p.Inherited && !p.Follows }

// unknownProducer is the verdict on a batch that may have been stored and forgotten.
func (b *batchHeader) unknownProducer() verdict {
	gap := &meta.SequenceGap{Producer: b.producer, ProducerEpoch: b.epoch, Got: b.seq, UnknownApplied: true}
	return verdict{err: meta.Errorf(meta.ErrUnknownWriter, "producer %d is not known here, it may have been forgotten: %w; begin a new session", b.producer, gap), unknown: true}
}

// behind looks for a batch that lies behind its producer's next sequence.
func (d *Durable) behind(b *batchHeader, c *client, at meta.LSN, next int32, relaxed bool) verdict {
	seen, oldest := 0, int32(-1)
	for at != 0 {
		it := d.over.at(at)
		if it == nil || it.batch.epoch != b.epoch { // nil: committed since
			break
		}
		s := stored{it.batch.seq, it.batch.count, it.batch.crc, it.offset, it.time}
		if b.within(&s) {
			return b.repeats(&s, it.lsn, next, relaxed)
		}
		seen, oldest, at = seen+1, s.seq, it.prev
	}
	if c != nil && c.epoch == b.epoch {
		for i := len(c.batches) - 1; i >= 0; i-- {
			s := &c.batches[i]
			if b.within(s) {
				return b.repeats(s, 0, next, relaxed)
			}
			seen, oldest = seen+1, s.seq
		}
	}
	switch {
	case oldest == 0 && seen < window: // nothing was ever forgotten: it never came
		return b.gap(next)
	case relaxed && (d.twins == nil || !d.twins.AssumeForgotten):
		// The producer may have begun at any sequence, so nothing shows that this batch was stored.
		return b.gap(next)
	case !relaxed && seen < window:
		// The window began in mid-sequence: the producer was forgotten in between, or began relaxed.
		return b.unknownProducer()
	}
	return verdict{known: true, duplicate: true, forgotten: true}
}

// gap is the verdict on a batch of a known producer that is neither the next nor a duplicate.
func (b *batchHeader) gap(next int32) verdict {
	return verdict{known: true, err: &meta.SequenceGap{Producer: b.producer, ProducerEpoch: b.epoch, Got: b.seq, Want: next}}
}

// against compares with a producer's newest epoch and next sequence. The verdict
// is final when it is known; else the batch lies behind and is looked for.
func (b *batchHeader) against(epoch int16, next int32, maySkip bool) verdict {
	switch {
	case b.epoch < epoch:
		return verdict{known: true, err: &meta.ProducerFenced{Producer: b.producer, Epoch: b.epoch, Current: epoch}}
	case b.epoch > epoch:
		next = 0
	}
	if b.seq == next {
		return verdict{known: true}
	}
	if back := seqBack(b.seq, next); b.epoch == epoch && back <= 1<<30 {
		return verdict{}
	}
	if maySkip {
		return verdict{known: true}
	}
	return b.gap(next)
}

// within reports whether the batch begins in the sequences of a stored one.
func (b *batchHeader) within(s *stored) bool { return uint32(b.seq-s.seq)&0x7fffffff < uint32(s.count) }

// repeats is the verdict on a batch that begins within a stored one: the same
// batch again, or sequences that are used for other content. A relaxed retry may
// have another checksum, because some clients give its records new times.
func (b *batchHeader) repeats(s *stored, lsn meta.LSN, next int32, relaxed bool) verdict {
	same := b.seq == s.seq && b.count == s.count
	if relaxed && !same {
		return b.gap(next)
	}
	if !relaxed && (!same || b.crc != s.crc) {
		return verdict{known: true, lsn: lsn, err: meta.Errorf(meta.ErrInvalid,
			"producer %d epoch %d reuses sequence %d for other content: it was stored with %d records and checksum %08x at offset %d; begin a new session",
			b.producer, b.epoch, b.seq, s.count, s.crc, s.offset)}
	}
	return verdict{known: true, duplicate: true, offset: s.offset, time: s.time, lsn: lsn}
}

var errClosed = errors.New("the shard is entering hibernation: try again, it wakes up in its next epoch")

// conditions checks fence token and expected offset, in this order, at the log's end.
func (r *Replica) conditions(p *Propose) error {
	t := r.d.tail
	if err := r.token(p); err != nil {
		return err
	}
	if p.FenceToken == nil && t.strict && t.token != "" {
		return meta.Errorf(meta.ErrFenced, "the stream accepts only appends with its fence token: set the token on the append")
	}
	if p.ExpectedOffset != nil && t.transactions.Stable(t.next) < t.next {
		return fmt.Errorf("shard %s takes no expected offset now: %w", r.shard, participant.ErrPending)
	}
	if p.ExpectedOffset != nil && *p.ExpectedOffset != t.next {
		return &meta.ConditionFailed{Expected: *p.ExpectedOffset, Actual: t.next}
	}
	return nil
}

func (r *Replica) token(p *Propose) error {
	if p.FenceToken != nil && *p.FenceToken != r.d.tail.token {
		return meta.Errorf(meta.ErrFenced, "fence token %q is not the stream's current token: another writer took over", *p.FenceToken)
	}
	return nil
}

// room refuses a batch that the client table has no room for: producers that are
// new from TableSoft on, any that still grows from TableHard on. What is pending
// counts as if all of it grew the table. Most bounds the number of producers, for
// one that is new; 0 means no such bound.
func (r *Replica) room(v *verdict, most int) error {
	if !v.grows {
		return nil
	}
	// The exact count walks what is pending: only where the bound is near.
	if !v.known && most > 0 && len(r.d.state.table.clients)+len(r.d.over.last) >= most {
		if n := r.producers(); n >= most {
			return meta.Errorf(meta.ErrExhausted, "shard %s has %d producers and allows at most %d: use fewer, longer sessions, or raise the stream's producers_max", r.shard, n, most)
		}
	}
	if size := r.d.producerBytes(); size+clientSize+storedSize > r.producerLimit(v.known) {
		return meta.Errorf(meta.ErrExhausted, "the table of producers of shard %s is full (%d bytes): use fewer, longer sessions, or append without a producer id", r.shard, size)
	}
	return nil
}

// producers counts those in the table and those that pending batches bring.
func (r *Replica) producers() int {
	n := len(r.d.state.table.clients)
	for id := range r.d.over.last {
		if r.d.state.table.find(id) == nil {
			n++
		}
	}
	return n
}

// closed reports whether appends are ended in this epoch.
func (r *Replica) closed() bool { return r.d.tail.closed == r.epoch }
