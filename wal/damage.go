package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/frame"
)

// Damage is the error for a run of a shard's entries that cannot be read, because their
// bytes fail a checksum or the disk returns an error. Other entries stay readable.
type Damage struct {
	First, Next meta.LSN // entries from First up to, but not including, Next
	Err         error
}

func (d *Damage) Error() string { return d.Err.Error() }
func (d *Damage) Unwrap() error { return d.Err }

// DamageReplayer is a [Replayer] that can keep a shard with unreadable entries. For such a
// replayer, Open keeps those entries in the index, and it reads past corruption wherever
// it can prove which records are affected. Other corruption still fails Open.
type DamageReplayer interface {
	Replayer
	// Unreadable reports unreadable entries in a shard's section, after Section and before
	// any record. The section's state already includes them.
	Unreadable(n ShardNumber, d *Damage) error
	// Skipped takes the place of Record for an entry that cannot be read. The shard's
	// later records follow as usual.
	Skipped(n ShardNumber, d *Damage) error
}

// Verify reads all local entries of a shard and returns the first that cannot be read, or
// nil. It waits for queued writes first, and does not raise [Events.Damaged].
func (l *Log) Verify(ctx context.Context, n ShardNumber) (*Damage, error) {
	if err := l.settle(ctx); err != nil {
		return nil, err
	}
	var buf []byte
	c := &Cursor{Room: func(n int) []byte { // the entries are not used, so they may overlap
		buf = room(buf, n)
		return buf
	}}
	from, end := l.Bounds(n)
	for from < end {
		if err := errors.Join(ctx.Err(), l.ready()); err != nil {
			return nil, err
		}
		entries, err := l.readOn(n, from, maxExtent, c)
		var d *Damage
		switch {
		case errors.Is(err, fs.ErrClosed):
			return nil, ErrClosed
		case errors.As(err, &d):
			return d, nil
		case len(entries) > 0:
			from = entries[len(entries)-1].LSN + 1
		default: // the shard was dropped, truncated or forgotten meanwhile
			start, _ := l.Bounds(n)
			if start <= from {
				return nil, nil
			}
			from = start
		}
	}
	return nil, nil
}

// settle waits until everything queued so far is on disk and in the index.
func (l *Log) settle(ctx context.Context) error {
	if err := l.ready(); err != nil {
		return err
	}
	return l.barrier(ctx)
}

// resync returns the offset of the first frame in b from an offset on that holds an entry
// and passes its checksum, or len(b). The checksum covers the file's salt and the frame's
// position, so bytes of a payload are never taken for a frame.
func (sp span) resync(b []byte, at int) int {
	for ; at+frame.HeaderSize <= len(b); at++ {
		if !frame.MayHoldEntry(b[at:]) {
			continue
		}
		if _, _, err := frame.Decode(b[at:], sp.file.header.Salt, uint64(sp.extent.Position)+uint64(at)); err == nil {
			return at
		}
	}
	return len(b)
}

// bridge continues a scan that stopped before a position known to be on disk, for as long
// as the corruption is in the body of an entry or in a group header.
func (r *recovery) bridge(replayer DamageReplayer, vouched Position) error {
	s := &r.scan
	for s.end < vouched {
		if h, cause := s.corruptEntry(); cause != nil {
			if err := r.skip(replayer, h, s.end, cause); err != nil {
				return err
			}
			s.end += Position(h.Size())
			s.content = s.end
			if err := s.chain(true); err != nil {
				return err
			}
			continue
		}
		next, ok := s.corruptGroup()
		if !ok {
			return nil
		}
		if f := r.opts.Events.Damaged; f != nil {
			f(0, fmt.Errorf("log file %s: the group header at position %d is corrupt; no record is affected", s.file.name, s.at))
		}
		s.groups++
		s.end = s.at + frame.GroupSize
		followed := next != 0 && s.follow(next) == nil
		if err := s.chain(!followed); err != nil {
			return err
		}
	}
	return nil
}

// corruptEntry returns the header of the frame at the end of the scan and the reason why
// it fails, if that header is intact and belongs to an entry. Otherwise cause is nil.
func (s *scan) corruptEntry() (_ frame.Header, cause error) {
	b := make([]byte, frame.HeaderSize)
	if !s.file.holds(s.end) || s.file.readAt(b, s.end) != nil {
		return frame.Header{}, nil
	}
	h, err := frame.Peek(b)
	if err != nil || s.end+Position(h.Size()) > s.file.limit() {
		return h, nil
	}
	b = make([]byte, h.Size())
	if s.file.readAt(b, s.end) != nil || !frame.EntryHeaderIntact(b, s.file.header.Salt, uint64(s.end)) {
		return h, nil
	}
	if _, _, err := frame.Decode(b, s.file.header.Salt, uint64(s.end)); err != nil {
		return h, fmt.Errorf("log file %s, position %d: %w", s.file.name, s.end, err)
	}
	return h, nil
}

// corruptGroup reports whether the scan stopped at a corrupt group header that provably
// follows the last frame, and returns its unverified salt of the next file. The header
// after it confirms where its frames end.
func (s *scan) corruptGroup() (next uint64, ok bool) {
	b := make([]byte, frame.GroupSize)
	if !s.file.holds(s.at) || s.file.readAt(b, s.at) != nil {
		return 0, false
	}
	next, follows := frame.GroupFollows(b, s.file.header.Salt, uint64(s.at), uint64(s.end))
	return next, follows || s.groups == 0
}

// skip indexes an entry whose body is corrupt, so that its bytes are kept.
func (r *recovery) skip(replayer DamageReplayer, h frame.Header, at Position, cause error) error {
	n := ShardNumber(h.Shard)
	s := r.index.byNumber[n]
	if at < r.after[n] {
		return nil // its section holds it
	}
	if s == nil {
		r.unknown[n] = at
		return nil
	}
	p := placed{kind: frame.Entry, position: at, size: h.Size()}
	p.header.LSN = s.end
	if last := len(s.extents) - 1; last >= 0 {
		p.header.Offset, p.header.Time = s.extents[last].Offset, s.extents[last].Time
	}
	if _, err := r.index.apply(s, p); err != nil {
		return err
	}
	s.next = s.end
	return replayer.Skipped(n, &Damage{First: p.header.LSN, Next: s.end, Err: cause})
}
