package planner

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering"
)

// planUnreached decides which of the shards that the snapshot could not reach cannot take their newest state,
// because another restore has changed their history since.
func (p *Plan) planUnreached(ctx context.Context) error {
	if !p.Exact || p.opts.Captured || p.isCopy() || len(p.Snapshot.Missing) == 0 {
		return nil
	}
	owners := map[meta.StreamName]*stream{} // By the name of their stream of aborted ranges.
	for _, s := range p.byID {
		if s.captured == nil {
			continue
		}
		owners[participant.ChunkStream(s.captured.Shard(0))] = s
		for _, sh := range s.shards[:s.captured.Shards] {
			sh.diverged = s.bases.Generation > p.Snapshot.ID.Generation && s.bases.ByShard[sh.id.Shard].Next < sh.Captured.Next
		}
	}
	if err := p.findDiverged(ctx); err != nil {
		return err
	}
	chunks := map[*stream]*stream{}
	for _, s := range p.byID { // Of several incarnations, take the snapshot's, or else the newest.
		owner := owners[s.name]
		if owner == nil {
			continue
		}
		held, current := chunks[owner], s.leftOut == nil || !s.leftOut.Discarded || s.bases.Generation == owner.bases.Generation
		if s.bases.Generation == 0 { // The journal did not have it yet, so only its objects tell its generation.
			current = p.generationOf(s) >= owner.bases.Generation
		}
		if s.captured != nil || current && (held == nil || held.captured == nil && held.incarnation < s.incarnation) {
			chunks[owner] = s
		}
	}
	for owner, s := range chunks {
		p.planChunks(owner, s)
	}
	return nil
}

// planChunks gives a stream of aborted ranges its newest mark if a shard of its owner gets that, because the newest
// state of a shard may name chunks that were stored after the snapshot. If that mark may lack chunks that another
// shard needs, all return to the snapshot.
func (p *Plan) planChunks(owner, s *stream) {
	shards, chunks := owner.shards[:owner.captured.Shards], s.shard(0)
	allNewest := !slices.ContainsFunc(shards, func(sh *Shard) bool { return !sh.takesNewest() })
	current := owner.bases.Generation <= max(s.bases.Generation, p.Snapshot.ID.Generation)
	switch {
	case !chunks.unreached && !slices.ContainsFunc(shards, (*Shard).takesNewest):
	case s.captured == nil:
		created := catalog.StreamRow{Name: s.name, Incarnation: s.incarnation, Shards: 1, Created: meta.Micros(s.incarnation)}
		s.recorded = cmp.Or(s.recorded, &created)
		s.captured, chunks.Captured, chunks.unreached = s.recorded, new(catalog.Base), true
	case current && (allNewest || p.continuesSnapshot(chunks)):
		chunks.unreached, chunks.diverged = true, false
	default:
		chunks.diverged = true
		for _, sh := range shards {
			sh.diverged = true
		}
	}
}

func (sh *Shard) takesNewest() bool { return sh.unreached && !sh.diverged }

// HasNewest reports whether a shard that the snapshot could not reach is planned with all its archived records.
func (p *Plan) HasNewest(id meta.ShardID) bool { return p.shard(id).takesNewest() }

// reportUnreached says what a trim or another restore has cost a shard that the snapshot could not reach. This is
// no damage of the shard, so no repair is asked for.
func (p *Plan) reportUnreached(sh *Shard) {
	if sh.trimmed {
		p.Notices = append(p.Notices, fmt.Sprintf("shard %s: the snapshot could not reach it, so the records below offset %d stay trimmed; "+
			"a cluster that has the snapshot recovers those in it with `varve stream undelete %s --snapshot %s --as NAME`",
			sh.id, sh.StartOffset, sh.id.Stream, p.Snapshot.ID))
	}
	switch {
	case !p.Exact || !sh.unreached:
	case sh.diverged && !p.opts.OnlyDamage:
		p.Archive.Losses = append(p.Archive.Losses, tiering.Loss{Shard: sh.id, Why: fmt.Sprintf(
			"snapshot %s could not reach the shard, and another restore may have changed its history since, so records from offset %d on may be missing",
			p.Snapshot.ID, sh.Captured.Next)})
	case sh.stream.bases.Generation > p.Snapshot.ID.Generation && !p.opts.Captured:
		p.Notices = append(p.Notices, fmt.Sprintf(
			"shard %s: the snapshot could not reach it, so it keeps the history that the latest restore chose, "+
				"and lacks any records that another restore has discarded since", sh.id))
	}
}

// continuesSnapshot reports whether a shard's newest mark is known to have the records that the snapshot has captured.
func (p *Plan) continuesSnapshot(sh *Shard) bool {
	snapshot, bases := p.Snapshot.ID.Generation, sh.stream.bases
	if written := p.generationOf(sh.stream); written > max(snapshot, bases.Generation) && !p.own(written) {
		return sh.Captured.Next == 0 // The journal does not say where that generation began.
	}
	origin := bases.ByShard[sh.id.Shard]
	return bases.Generation <= snapshot || sh.Captured.Next == 0 || markOf(origin) == markOf(*sh.Captured) ||
		origin.Lineage.Generation() == snapshot && origin.Next >= sh.Captured.Next
}
