package planner

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
)

// decideUnreached decides which of the shards that the snapshot could not reach cannot take their newest state,
// because another restore has changed their history since.
func (b *basis) decideUnreached(streams []*Stream) {
	if !b.Exact || b.onlyCaptured() || len(b.Snapshot.Missing) == 0 {
		return
	}
	owners := map[meta.StreamName]*Stream{} // By the name of their stream of aborted ranges.
	for _, s := range streams {
		if s.captured == nil {
			continue
		}
		owners[participant.ChunkStream(s.captured.Shard(0))] = s
		for _, sh := range s.Shards[:s.captured.Shards] { // An abandon keeps all that is archived.
			sh.diverged = b.restoredSince(sh) && sh.current.Shared(sh.timelineOf(sh.Captured.Lineage)) < sh.Captured.Next
		}
	}
	chunks := map[*Stream]*Stream{}
	for _, s := range streams { // Of several incarnations, take the snapshot's, or else the newest.
		owner := owners[s.Name]
		if owner == nil {
			continue
		}
		held, current := chunks[owner], s.wasLeftOut == nil || !s.wasLeftOut.Discarded || s.bases.Generation == owner.bases.Generation
		if s.bases.Generation == 0 { // The journal did not have it yet, so only its objects tell its generation.
			current = b.generationOf(s) >= owner.bases.Generation
		}
		if s.captured != nil || current && (held == nil || held.captured == nil && held.Incarnation < s.Incarnation) {
			chunks[owner] = s
		}
	}
	for owner, s := range chunks {
		b.planChunks(owner, s)
	}
}

// planChunks gives a stream of aborted ranges its newest mark if a shard of its owner gets that, because the newest
// state of a shard may name chunks that were stored after the snapshot. If that mark may lack chunks that another
// shard needs, all return to the snapshot.
func (b *basis) planChunks(owner, s *Stream) {
	shards, chunks := owner.Shards[:owner.captured.Shards], s.shard(0)
	allNewest := !slices.ContainsFunc(shards, func(sh *Shard) bool { return !sh.takesNewest() })
	current := owner.bases.Generation <= max(s.bases.Generation, b.Snapshot.ID.Generation)
	switch {
	case !chunks.unreached && !slices.ContainsFunc(shards, (*Shard).takesNewest):
	case s.captured == nil:
		created := catalog.StreamRow{Name: s.Name, Incarnation: s.Incarnation, Shards: 1, Created: meta.Micros(s.Incarnation)}
		s.recorded = cmp.Or(s.recorded, &created)
		s.captured, chunks.Captured, chunks.unreached = s.recorded, new(catalog.Base), true
	case current && (allNewest || !chunks.diverged):
		chunks.unreached, chunks.diverged = true, false
	default:
		chunks.diverged = true
		for _, sh := range shards {
			sh.diverged = true
		}
	}
}

func (sh *Shard) takesNewest() bool { return sh.unreached && !sh.diverged }

// onlyCaptured reports whether no later marks than the snapshot's are at hand, as in a backup copy.
func (b *basis) onlyCaptured() bool { return b.opts.Goal == ToBackUp || b.IsCopy() }

func (b *basis) restoredSince(sh *Shard) bool {
	return sh.current.Lineage.Generation() > b.Snapshot.ID.Generation
}

// reportUnreached says what a trim or another restore has cost a shard that the snapshot could not reach. This is
// no damage of the shard, so no repair is asked for.
func (p *Plan) reportUnreached(sh *Shard) {
	if sh.takesNewest() {
		p.Whole[sh.Of] = true
	}
	if sh.trimmed {
		p.Notices = append(p.Notices, fmt.Sprintf("shard %s: the snapshot could not reach it, so the records below offset %d stay trimmed; "+
			"a cluster that has the snapshot recovers those in it with `varve stream undelete %s --snapshot %s --as NAME`",
			sh.Of, sh.StartOffset, sh.Of.Stream, p.Snapshot.ID))
	}
	switch {
	case !p.Exact || !sh.unreached:
	case sh.diverged && p.opts.Goal != ToScrub:
		p.Losses = append(p.Losses, tiering.Loss{Shard: sh.Of, Why: fmt.Sprintf(
			"snapshot %s could not reach the shard, and another restore may have changed its history since, so records from offset %d on may be missing",
			p.Snapshot.ID, sh.Captured.Next)})
	case p.restoredSince(sh) && !sh.pinned:
		p.Notices = append(p.Notices, fmt.Sprintf(
			"shard %s: the snapshot could not reach it, so it keeps the history that the latest restore chose, "+
				"and lacks any records that another restore has discarded since", sh.Of))
	}
}

// findTrimmed notes whether a shard that has been read in its newest state was trimmed after the snapshot's mark.
func (c *checker) findTrimmed(ctx context.Context, sh *Shard) error {
	if !c.Exact || c.onlyCaptured() || sh.pinned || sh.StartOffset == 0 || sh.Of.Stream.Internal() {
		return nil
	}
	sh.trimmed = true
	if mark := markOf(*sh.Captured); !mark.IsZero() {
		if m, err := c.describeMark(ctx, sh, mark); err == nil {
			sh.trimmed = m.StartOffset < sh.StartOffset
		} else if !damaged(err) {
			return err
		}
	}
	return nil
}
