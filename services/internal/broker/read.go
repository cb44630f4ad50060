package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// led reads a shard that this broker leads, or led when it was opened.
type led struct {
	s      *shard
	cold   *tiering.Reader
	next   meta.LSN    // where it goes on in the log, if it is asked for at; 0: not known
	at     meta.Offset // the offset after the last batch that was read
	cursor wal.Cursor
	page   batch.Loan // what the last one was read into

	instance uint64 // of the replica when it was opened
}

// lead opens a shard for reading where it is led. Only the leader knows what is committed.
func (b *Broker) lead(ctx context.Context, id meta.ShardID) (*led, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return nil, err
	}
	r := &led{s: s, page: batch.Loan{Pool: &b.buffers}}
	r.cursor.Room = r.page.Get
	err = s.lead(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.instance = s.durable.Instance()
	return r, err
}

// gone says why the replica cannot be read any more, or nil. s.mu is held.
func (r *led) gone() error {
	if s := r.s; s.gone == nil && s.durable.Instance() != r.instance {
		return meta.Errorf(meta.ErrUnavailable, "shard %s: its replica on broker %s is being rebuilt: try again", s.id, s.b.self.Broker)
	}
	return r.s.gone
}

func (r *led) close() {
	if r.cold != nil {
		r.cold.Close()
		r.cold = nil
	}
}

func (r *led) ends() (Ends, error) {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	return r.s.ends(), r.gone()
}

// ends is what readers may see. s.mu is held.
func (s *shard) ends() Ends {
	return Ends{Start: s.seen.Start, Tail: s.seen.Offset, LastTime: s.durable.View().LastTime, Lineage: s.durable.Lineage()}
}

// read is [Reader.Read].
func (r *led) read(ctx context.Context, from meta.Offset, most int) (Page, error) {
	s := r.s
	r.page.Forgive()
	for range 3 { // an entry may leave the log between being found and being read
		s.mu.Lock()
		s.asked = true
		gone, seen, ends, number := r.gone(), s.seen, s.ends(), s.number
		s.mu.Unlock()
		p := Page{Next: from, Ends: ends}
		switch {
		case gone != nil:
			return p, gone
		case from < ends.Start || from > ends.Tail:
			return p, &meta.OffsetOutOfRange{Asked: from, Start: ends.Start, End: ends.Tail}
		case from == ends.Tail:
			return p, nil
		}
		entries, local, err := r.local(number, seen, from, most)
		if err != nil {
			if entries, local, err = r.beforeDamage(number, seen, from, err); err != nil {
				return p, err
			}
		}
		if !local {
			entries = s.unwritten(from, seen.LSN)
			local = len(entries) > 0
		}
		if !local {
			entries, err = r.coldRead(ctx, from, most)
			if out := (*meta.OffsetOutOfRange)(nil); errors.As(err, &out) {
				continue // trimmed meanwhile
			}
			if err != nil {
				return p, err
			}
			p.Cold = true
		} else {
			r.close() // what the bucket holds need not be pinned for a reader of the log
		}
		if len(entries) > 0 {
			p.Entries = entries
			p.Next = after(entries[len(entries)-1])
			s.b.events.read(entries, p.Cold)
			return p, nil
		}
	}
	return Page{}, meta.Errorf(meta.ErrCorrupt, "shard %s: offset %d is below the tail but neither in the log nor in the bucket; `varve shard describe` shows what each holds", s.id, from)
}

// local reads committed batches from the log. local is false when the offset is
// not there any more.
func (r *led) local(number wal.ShardNumber, seen replica.Committed, from meta.Offset, most int) (entries []entry.Entry, local bool, err error) {
	if number == 0 {
		return nil, false, nil
	}
	lsn, found := r.next, r.next > 0 && r.at == from
	r.next = 0
	if found {
		entries, err = r.batches(number, lsn, seen, from, most)
	}
	if len(entries) == 0 && err == nil { // commands alone lie there, or it is not known where
		if lsn, found, err = r.s.b.log.FindOffset(number, from); err != nil || !found {
			return nil, false, err
		}
		entries, err = r.batches(number, lsn, seen, from, most)
	}
	if errors.Is(err, wal.ErrNotLocal) {
		return nil, false, nil
	}
	if err != nil || len(entries) == 0 {
		return nil, err != nil, err
	}
	last := entries[len(entries)-1]
	r.next, r.at = last.LSN+1, after(last)
	return entries, true, nil
}

// beforeDamage is [led.local] for an offset whose lookup failed. The log cannot tell
// whether an offset lies in unreadable entries or just before them.
func (r *led) beforeDamage(number wal.ShardNumber, seen replica.Committed, from meta.Offset, cause error) (entries []entry.Entry, local bool, err error) {
	var d *wal.Damage
	if !errors.As(cause, &d) {
		return nil, false, cause
	}
	if entries, err := r.batches(number, d.First-1, seen, from, 1); err == nil && len(entries) > 0 {
		return entries, true, nil
	}
	r.s.mu.Lock()
	v := r.s.durable.View()
	r.s.mu.Unlock()
	if from < v.Archived && v.Marks == 0 {
		return nil, false, nil // the bucket has it
	}
	return nil, false, r.s.readFailed(number, cause)
}

// batches reads committed batches from an LSN on, those that end above an offset.
func (r *led) batches(number wal.ShardNumber, lsn meta.LSN, seen replica.Committed, from meta.Offset, most int) ([]entry.Entry, error) {
	all, err := r.s.b.log.ReadOn(number, lsn, most, &r.cursor)
	if err != nil {
		return nil, err
	}
	kept := all[:0]
	for _, e := range all {
		if e.LSN > seen.LSN {
			break
		}
		if e.Kind == entry.Batch && after(e) > from {
			kept = append(kept, e)
		}
	}
	if len(kept) > 0 && kept[0].Offset > from {
		return nil, nil // the place that was remembered is another's now: look again
	}
	return kept, nil
}

// since is [Reader.FindTime].
func (r *led) since(ctx context.Context, t meta.Micros) (meta.Offset, error) {
	for {
		border := r.border()
		o, cold, err := r.findTime(ctx, t)
		left := errors.Is(err, wal.ErrNotLocal)
		if cold || err != nil && !left {
			return o, err
		}
		if _, gone := r.ends(); gone != nil { // and the log has forgotten it meanwhile
			return 0, gone
		}
		// What left the log after the bucket was asked was looked for in neither.
		moved := r.border() != border
		if !moved && !left {
			return o, nil
		}
		if !moved || ctx.Err() != nil {
			return 0, meta.Errorf(meta.ErrUnavailable, "shard %s: its log is being moved into the bucket: try again", r.s.id)
		}
	}
}

// border is up to where the log may have dropped what the bucket holds.
func (r *led) border() meta.LSN {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	return r.s.seen.Droppable
}

// findTime looks in the bucket first and then in the log; cold says that the bucket
// had the answer.
func (r *led) findTime(ctx context.Context, t meta.Micros) (at meta.Offset, cold bool, err error) {
	s := r.s
	s.mu.Lock()
	gone, seen, number, end := r.gone(), s.seen, s.number, s.durable.View().ArchivedEnd
	s.mu.Unlock()
	if gone != nil {
		return 0, false, gone
	}
	if end > 1 {
		bucket, err := r.openCold(ctx)
		if err != nil {
			return 0, false, err
		}
		if bucket != nil {
			o, found, err := bucket.FindTime(ctx, t)
			if err != nil {
				return 0, false, err
			}
			if found {
				return min(max(o, seen.Start), seen.Offset), true, nil
			}
		}
	}
	if number == 0 {
		return seen.Offset, false, nil
	}
	lsn, found, err := s.b.log.FindTime(number, t)
	if err != nil {
		return 0, false, s.readFailed(number, err)
	}
	if !found || lsn > seen.LSN {
		return s.unwrittenSince(t, seen), false, nil
	}
	entries, err := s.b.log.Read(number, lsn, 1)
	if err == nil && len(entries) == 0 {
		err = wal.ErrNotLocal
	}
	if err != nil {
		return 0, false, err
	}
	return min(max(entries[0].Offset, seen.Start), seen.Offset), false, nil
}

// wait is [Reader.Wait].
func (r *led) wait(ctx context.Context, above meta.Offset) error {
	for {
		r.s.mu.Lock()
		if gone := r.gone(); gone != nil || r.s.seen.Offset > above || r.s.seen.Start > above {
			r.s.mu.Unlock()
			return gone
		}
		moved := r.s.changes()
		r.s.readers++
		r.s.mu.Unlock()
		over := false
		select {
		case <-moved:
		case <-r.s.b.drained.Done():
			over = true
		case <-ctx.Done():
			over = true
		}
		r.s.mu.Lock()
		r.s.readers--
		r.s.mu.Unlock()
		if over {
			return nil
		}
	}
}

// after is the offset after a batch's last record. The batch was checked when it
// was accepted.
func after(e entry.Entry) meta.Offset { return e.Offset + meta.Offset(batchCount(e.Payload)) }

// batchCount is the number of records in a stored batch; 0 if it is not one.
func batchCount(b []byte) int {
	i, err := batch.Parse(b)
	if err != nil {
		return 0
	}
	return i.Count
}
