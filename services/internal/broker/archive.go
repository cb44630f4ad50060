package broker

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal"
)

// engage notes that something of a shard may come into the bucket, until done is called.
func (b *Broker) engage(s *shard) (done func()) {
	add := func(n int) {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.active[s] += n; b.active[s] == 0 {
			delete(b.active, s)
		}
	}
	add(1)
	return func() { add(-1) }
}

// archiveWhileHeld is archive, ended when the shard goes.
func (s *shard) archiveWhileHeld(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	gone := s.gone
	s.tier.cancel = cancel
	s.mu.Unlock()
	if gone != nil {
		return gone
	}
	err := s.archive(ctx)
	s.mu.Lock()
	s.tier.cancel = nil
	s.mu.Unlock()
	return err
}

// archive moves a shard's committed tail into the bucket. Each step is taken from
// what the log says, so that a stop anywhere is gone on from:
//
//	settle: every applied mark without a confirmed manifest: put it, confirm it
//	seal:   the committed range from the archived end on, and the state at its end
//	upload: the segment, under a key of its own
//	mark:   through the log; then settle again
func (s *shard) archive(ctx context.Context) error {
	if err := s.lead(ctx); elsewhere(err) {
		s.mu.Lock()
		s.tier.dirty, s.tier.retire, s.tier.expire = 0, false, false // the leader sees to it; here, if it ever comes to that
		s.mu.Unlock()
		return nil
	} else if err != nil {
		return err
	}
	if err := s.archiveOnce(ctx); errors.Is(err, bucket.ErrNotExist) {
		return cmp.Or(s.confirmLoss(ctx, 0), err)
	} else if err != nil {
		return err
	}
	if err := s.replace(ctx); err != nil {
		return err
	}
	s.applyRetention(ctx)
	s.checkOldest(ctx)
	if _, lost := s.b.losses.get(s.id); !lost {
		s.mergeSoon()
	}
	return s.hibernate(ctx)
}

// archiveOnce archives what is committed now, and more while the shard has a backlog.
func (s *shard) archiveOnce(ctx context.Context) error {
	if err := s.restoreMarked(ctx); err != nil {
		return err
	}
	if err := s.settle(ctx); err != nil {
		return err
	}
	// The mark carries the stream's row: as of now, or as last read while the
	// catalog can't be asked.
	stream, err := s.renew(ctx)
	if errors.Is(err, meta.ErrNotFound) {
		return err
	}
	s.mu.Lock()
	p := &pipeline{s: s, row: s.row, task: s.tier.round.task}
	if err != nil && s.stream != nil {
		stream, err = *s.stream, nil
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	p.stream, p.segmentBytes = stream.StreamRow, s.b.gate.segmentBytes(stream.Effective.SegmentBytes)
	return p.run(ctx)
}

// sealed takes what lies below an LSN off what is to be archived; the rest is as
// old as now. s.mu is held.
func (s *shard) sealed(end meta.LSN) {
	if s.tier.wanted < end {
		s.tier.wanted = 0
	}
	s.tier.dirty = 0
	if s.durable.Last() >= end {
		s.soil()
	}
}

// appendMark has the log take an archive mark, in the epoch in which its object was made: in a later one
// a sweep may have taken that for garbage.
func (s *shard) appendMark(ctx context.Context, p *entry.MarkPayload, epoch meta.Epoch) error {
	b := p.Encode()
	a, _, err := s.command(ctx, &replica.Propose{Kind: replica.ProposeMark, Bytes: b, Epoch: epoch}, int64(len(b)))
	if p.Segment != nil && (err == nil && a.NoEffect || err != nil && !mayApply(err)) {
		s.b.opts.Store.GiveUp(p.Segment.Key) // no mark will ever name it
	}
	return err
}

// entries walks a committed range of the log. An entry is valid until the next.
func (s *shard) entries(ctx context.Context, from, to meta.LSN) iter.Seq2[entry.Entry, error] {
	const page = 256 << 10 // stays in the processor's cache until it is used
	return func(yield func(entry.Entry, error) bool) {
		s.mu.Lock()
		number := s.number
		s.mu.Unlock()
		memory := batch.Loan{Pool: &s.b.buffers}
		defer memory.Return()
		cursor := wal.Cursor{Room: memory.Get}
		for from < to {
			memory.Return()
			list, err := s.b.log.ReadOn(number, from, page, &cursor)
			if err == nil && len(list) == 0 {
				err = meta.Errorf(meta.ErrCorrupt, "shard %s: the log ends at LSN %d, below the sealed range's end %d", s.id, from, to)
			}
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				yield(entry.Entry{}, err)
				return
			}
			for _, e := range list {
				if e.LSN >= to {
					return
				}
				if e.Kind == entry.Batch && len(e.Payload) >= batch.SumFrom {
					e.PayloadSum = batch.Sum(e.Payload) // it was checked when it came, and its frame just now
				}
				if !yield(e, nil) {
					return
				}
				from = e.LSN + 1
			}
		}
	}
}

// settle puts the manifest of every applied mark that has none yet, in order, and
// confirms each through the log.
func (s *shard) settle(ctx context.Context) error {
	for {
		s.mu.Lock()
		marks := s.core().Marks()
		s.mu.Unlock()
		if len(marks) == 0 {
			return nil
		}
		if err := s.settleOne(ctx, marks[0]); err != nil {
			return err
		}
	}
}

func (s *shard) settleOne(ctx context.Context, ref replica.MarkRef) error {
	s.mu.Lock()
	vector, row := s.durable.Vector(), s.row
	s.mu.Unlock()
	head, p, err := s.readMark(ctx, ref.LSN)
	if err != nil {
		return err
	}
	parent, err := s.parent(ctx, ref)
	if err != nil {
		return err
	}
	// A mark that an abandon found without its manifest gets it in the lineage
	// that goes on, the only one that is believed.
	head.Lineage = row.Lineage
	step, err := tiering.Next(s.id, parent, head, &p, vector)
	if err != nil {
		return err
	}
	if err := s.b.claimed(ctx); err != nil {
		return err
	}
	if err := s.b.opts.Store.PutManifest(ctx, step); err != nil {
		return err
	}
	// Known before it is confirmed: once the log drops what it covers, a reader
	// must find it here, and a sweep must see what it names.
	s.mu.Lock()
	if s.gone == nil {
		s.tier.manifest = step.Manifest
	}
	s.mu.Unlock()
	s.superseded(ctx, row, parent, step.Manifest)
	confirm := entry.ConfirmPayload{Mark: ref.LSN}.Encode()
	if _, _, err := s.command(ctx, &replica.Propose{Kind: replica.ProposeConfirm, LSN: ref.LSN}, int64(len(confirm))); err != nil {
		return err
	}
	s.b.events.archived(s.id, &p)
	return nil
}

// readMark reads an archive mark from the log.
func (s *shard) readMark(ctx context.Context, at meta.LSN) (head entry.Header, p entry.MarkPayload, err error) {
	if err := s.onDisk(ctx, at); err != nil {
		return head, p, err
	}
	s.mu.Lock()
	number := s.number
	s.mu.Unlock()
	list, err := s.b.log.Read(number, at, 1)
	if err != nil || len(list) == 0 || list[0].LSN != at || list[0].Kind != entry.Mark {
		return head, p, meta.Errorf(meta.ErrCorrupt, "shard %s: archive mark at LSN %d is not in the log: %v", s.id, at, err)
	}
	p, err = entry.DecodeMark(list[0].Payload)
	return list[0].Header, p, err
}

// parent is the manifest that a mark continues: one of the own lineage, or, for the
// lineage's first marks, one of the history that it is based on. Both may have been
// built from marks of the same LSN, and the own one may be of this very mark, put
// before a stop: a mark never continues itself.
func (s *shard) parent(ctx context.Context, ref replica.MarkRef) (*tiering.Manifest, error) {
	s.mu.Lock()
	known := s.tier.manifest
	s.mu.Unlock()
	return s.loadParent(ctx, ref, known)
}

// loadParent is parent with a cached manifest, or nil, that saves a request if it is the one.
func (s *shard) loadParent(ctx context.Context, ref replica.MarkRef, known *tiering.Manifest) (*tiering.Manifest, error) {
	if ref.Parent == 0 {
		return nil, nil
	}
	s.mu.Lock()
	lineage, base := s.row.Lineage, s.row.Base
	s.mu.Unlock()
	based := !base.IsZero() && base.Lineage < lineage
	if ref.Parent < ref.LSN || !based {
		own := tiering.ManifestID{Lineage: lineage, Mark: ref.Parent}
		if known != nil && known.ID() == own {
			return known, nil
		}
		m, err := s.b.opts.Store.LoadManifest(ctx, s.id, own)
		if !errors.Is(err, bucket.ErrNotExist) || !based {
			return m, err
		}
	}
	if known != nil && known.Mark == ref.Parent && known.Lineage == base.Lineage {
		return known, nil
	}
	return s.ancestor(ctx, manifestID(base), ref.Parent)
}

// ancestor is the manifest of a mark that the base's continues, or the base's own.
// The copy may have lost the marks since, while the bucket kept their manifests; and
// the one asked for may be of a lineage before the base's.
func (s *shard) ancestor(ctx context.Context, base tiering.ManifestID, mark meta.LSN) (*tiering.Manifest, error) {
	for id := base; ; {
		m, err := s.b.opts.Store.LoadManifest(ctx, s.id, id)
		if err != nil || m.Mark == mark {
			return m, err
		}
		if id = m.Parent; id.IsZero() || m.Mark < mark {
			return nil, meta.Errorf(meta.ErrCorrupt, "shard %s: no manifest of mark %d leads to the one of mark %d, on which its lineage is based", s.id, mark, base.Mark)
		}
	}
}

// settingsAge is how long a stream's settings hold for its archiving without
// another look, and mostRenewed how many streams are looked at in one round.
const (
	settingsAge  = time.Minute
	mostRenewed  = 16
	renewTimeout = 5 * time.Second
)

// renew reads the stream's row and settings again.
func (s *shard) renew(ctx context.Context) (Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	return s.b.readStream(ctx, s.id.Stream)
}

// stale reports whether a stream with something to archive should be read again.
func (s *shard) stale() bool {
	now := s.b.moment()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.read == 0 || s.tier.dirty == 0 || s.read.age(now) < settingsAge {
		return false
	}
	s.read = now // also when it can't be read
	return true
}
