package recovery

import (
	"context"
	"slices"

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
		if sh.diverged, err = p.overwritten(ctx, sh); damaged(err) { // Damage is reported when the shard is read.
			return nil
		}
		return err
	})
}

// overwritten reports whether an offset of the snapshot now has a record that was appended later. Append times never
// fall within one history.
func (p *Plan) overwritten(ctx context.Context, sh *Shard) (bool, error) {
	mark := p.lastWritten(sh)
	if mark.Lineage.Generation() <= p.Snapshot.ID.Generation {
		return false, nil
	}
	captured, err := p.describeMark(ctx, sh, markOf(*sh.Captured))
	if err != nil {
		return false, err
	}
	sum, complete, err := p.salvager.Measure(ctx, captured)
	if err != nil || !complete || sum.Newest == 0 {
		return false, err
	}
	newest, err := p.describeMark(ctx, sh, mark)
	if err != nil {
		return false, err
	}
	reader := p.store.NewReader(newest, func(context.Context) (*tiering.Manifest, error) { return newest, nil })
	defer reader.Close()
	at, found, err := reader.FindTime(ctx, sum.Newest+1)
	return found && at < sh.Captured.Next, err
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
