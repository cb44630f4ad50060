package planner

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// This file compares the newest state of a shard that the snapshot could not reach with the mark that the snapshot names.

// findDiverged marks the unreached shards whose newest state is known to lack records of the snapshot.
func (p *Plan) findDiverged(ctx context.Context) error {
	return forEach(ctx, parallel, p.Snapshot.Missing, func(ctx context.Context, m tiering.MissingShard) error {
		s := p.byID[streamOf(m.Shard)]
		if s == nil || !s.name.Internal() && !p.includes(s.name) {
			return nil
		}
		sh := s.shards[m.Shard.Shard]
		if sh.Captured == nil || sh.Captured.Next == 0 || sh.diverged {
			return nil
		}
		var err error
		if sh.diverged, err = p.overwritten(ctx, sh); unreadable(err) { // Without evidence, the shard gets only a note.
			return nil
		}
		return err
	})
}

// unreadable reports whether an object is damaged or in an archived storage class.
func unreadable(err error) bool { return damaged(err) || errors.Is(err, tiering.ErrUnreadable) }

// overwritten reports whether an offset of the snapshot now has a record with another append time.
func (p *Plan) overwritten(ctx context.Context, sh *Shard) (bool, error) {
	mark := p.lastWritten(sh)
	if mark == markOf(*sh.Captured) || max(mark.Lineage.Generation(), sh.stream.bases.Generation) <= p.Snapshot.ID.Generation {
		return false, nil
	}
	captured, err := p.readMark(ctx, sh, markOf(*sh.Captured))
	if err != nil {
		return false, err
	}
	defer captured.Close()
	newest, err := p.readMark(ctx, sh, mark)
	if err != nil {
		return false, err
	}
	defer newest.Close()
	was, err := appendTime(ctx, captured, sh.Captured.Next-1)
	if err != nil {
		return false, err
	}
	is, err := appendTime(ctx, newest, sh.Captured.Next-1)
	if err != nil {
		return false, err
	}
	if was != 0 && is != 0 {
		return was != is, nil
	}

	// The snapshot's last record cannot be compared. Append times never fall within one history, so a record
	// that is newer than the snapshot's mark belongs to another.
	sum, complete, err := p.salvager.Measure(ctx, captured.Manifest())
	if err != nil || !complete || sum.Newest == 0 {
		return false, err
	}
	at, found, err := newest.FindTime(ctx, sum.Newest+1)
	if err != nil || !found || at >= sh.Captured.Next {
		return false, err
	}
	page, err := newest.Read(ctx, at, 1) // The times of lost records are estimates, so the record must exist.
	if errors.Is(err, tiering.ErrUnreadable) {
		return true, nil
	}
	return len(page.Entries) > 0 && page.Entries[0].Offset < sh.Captured.Next, err
}

func (p *Plan) readMark(ctx context.Context, sh *Shard, mark tiering.ManifestID) (*tiering.Reader, error) {
	m, err := p.describeMark(ctx, sh, mark)
	if err != nil {
		return nil, err
	}
	return p.store.NewReader(m, func(context.Context) (*tiering.Manifest, error) { return m, nil }), nil
}

// appendTime returns the append time of a record, or 0 if the record has been removed or is unreadable.
func appendTime(ctx context.Context, r *tiering.Reader, at meta.Offset) (meta.Micros, error) {
	if at < r.Manifest().StartOffset {
		return 0, nil
	}
	page, err := r.ReadRun(ctx, at, 1)
	if unreadable(err) {
		return 0, nil
	}
	if err != nil || len(page.Entries) == 0 {
		return 0, err
	}
	return page.Entries[0].Time, nil
}

// lastWritten returns a shard's newest mark, but none of an interrupted attempt, so that a resumed restore decides the same.
func (p *Plan) lastWritten(sh *Shard) tiering.ManifestID {
	bases, marks := sh.stream.bases, slices.Clone(sh.manifests)
	entries := slices.DeleteFunc(slices.Clone(p.slicesOf(sh.id)), func(e pack.Entry) bool { return p.own(e.Lineage.Generation()) })
	for _, e := range entries {
		marks = append(marks, tiering.ManifestID(e.ID()))
	}
	newest := markOf(bases.ByShard[sh.id.Shard])
	for _, id := range marks {
		if generation := id.Lineage.Generation(); generation >= bases.Generation && !p.own(generation) {
			newest = later(newest, id)
		}
	}
	if !newest.IsZero() && newest.Mark == 0 { // A cut names the mark that it continues.
		return tiering.ManifestID(plan.Choose(entries))
	}
	return newest
}

// findTrimmed notes whether a shard that has been read in its newest state was trimmed after the snapshot's mark.
func (p *Plan) findTrimmed(ctx context.Context, sh *Shard) error {
	if !p.Exact || p.opts.Captured || p.isCopy() || !sh.takesNewest() || sh.StartOffset == 0 || sh.id.Stream.Internal() {
		return nil
	}
	sh.trimmed = true
	if mark := markOf(*sh.Captured); !mark.IsZero() {
		if m, err := p.describeMark(ctx, sh, mark); err == nil {
			sh.trimmed = m.StartOffset < sh.StartOffset
		} else if !damaged(err) {
			return err
		}
	}
	return nil
}
