package planner

import (
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// fact is one thing that the bucket says about a shard, or about its stream. Only one of the later fields is set.
type fact struct {
	// Family is the name of the stream, or of the owner of an internal stream. A family is decided together.
	Family meta.StreamName
	Of     meta.ShardID
	// Reading numbers the read of a snapshot or of the packs that has found it, which may yet fail.
	Reading int

	Manifest *tiering.ManifestID
	Segment  *listedSegment
	Entry    *pack.Entry

	Journaled *catalog.StreamRow
	Bases     *catalog.Bases
	LeftOut   *catalog.LeftOut
	Timeline  *meta.Timeline

	Captured  *catalog.StreamShards
	Progress  *catalog.Progress
	Unreached bool
	Archived  bool // Some snapshot names an archive of it.

	Expected *catalog.Base
	Tail     int // its index in the options, plus 1
	Known    *soundShard
}

type listedSegment struct {
	Key      string
	Size     int64
	First    tiering.ManifestID // its lineage and first LSN
	Uploaded bool               // A leader has written it.
}

// assemble returns the incarnations that facts describe, in order. The journal's facts precede the snapshot's.
func (b *basis) assemble(facts []*fact) ([]*Stream, error) {
	byID := map[meta.ShardID]*Stream{}
	for _, f := range facts {
		id := meta.ShardID{Stream: f.Of.Stream, Incarnation: f.Of.Incarnation}
		if byID[id] == nil {
			byID[id] = &Stream{Name: id.Stream, Incarnation: id.Incarnation}
		}
		if err := b.learn(byID[id], f); err != nil {
			return nil, err
		}
	}
	streams := slices.SortedFunc(maps.Values(byID), (*Stream).compare)
	for _, s := range streams {
		j := b.Journal
		s.late = j.Doubt == "" && s.recorded == nil && s.wasLeftOut == nil && b.generationOf(s) < j.Generation
		if s.late && b.opts.Goal == ToExport { // The next restore would take it, but the last cluster has nothing of it.
			s.bases.Generation = j.Generation
		}
		for n, base := range s.bases.ByShard {
			s.shard(n).expect(base)
		}
		for _, sh := range s.Shards {
			pack.Sort(sh.Entries)
			sh.current = b.currentOf(sh)
			s.exists = s.exists || sh.Listed
		}
		s.exists = s.exists || s.recorded != nil || s.wasLeftOut != nil || s.complete()
		if s.wasLeftOut != nil && b.opts.Goal != ToAdopt && b.generationOf(s) >= b.Journal.Generation { // The journal lacks its adoption.
			s.wasLeftOut.Discarded = false
		}
	}
	return streams, nil
}

func (b *basis) learn(s *Stream, f *fact) error {
	switch sh := s.shard(f.Of.Shard); {
	case f.Manifest != nil:
		sh.Listed, sh.manifests = true, append(sh.manifests, *f.Manifest)
	case f.Segment != nil:
		if sh.sizes == nil {
			sh.sizes = map[string]int64{}
		}
		sh.Listed, sh.sizes[f.Segment.Key] = true, f.Segment.Size
		sh.ListedBytes += f.Segment.Size
		sh.lastSegment, sh.uploaded = later(sh.lastSegment, f.Segment.First), sh.uploaded || f.Segment.Uploaded
	case f.Entry != nil:
		sh.Entries, sh.uploaded = append(sh.Entries, *f.Entry), sh.uploaded || !f.Entry.IsCut() && !b.own(f.Entry.Lineage)
	case f.Journaled != nil:
		s.recorded, s.wasLeftOut = f.Journaled, nil
		if s.bases.Generation < b.Journal.Generation {
			s.bases = catalog.Bases{Generation: b.Journal.Generation}
		}
	case f.Bases != nil:
		s.bases = *f.Bases
	case f.LeftOut != nil:
		return s.learnLeftOut(f.LeftOut)
	case f.Timeline != nil:
		sh.timelines = append(sh.timelines, *f.Timeline)
	case f.Captured != nil:
		b.learnCaptured(s, f.Captured)
	case f.Progress != nil && b.Exact:
		sh.progress = f.Progress
	case f.Progress != nil:
		sh.capturedProgress = f.Progress
	case f.Unreached:
		sh.unreached = true
	case f.Archived:
		s.archived = true
	case f.Expected != nil:
		sh.marked = true
		sh.expect(*f.Expected)
	case f.Tail > 0:
		sh.tail = &b.opts.Tails[f.Tail-1]
	case f.Known != nil:
		sh.known = f.Known
	}
	return nil
}

func (s *Stream) learnLeftOut(l *catalog.LeftOut) (err error) {
	if s.wasLeftOut = l; l.Bases.Generation >= s.bases.Generation {
		s.bases = l.Bases
	}
	for n, t := range l.Timelines {
		s.shard(n).timelines = append(s.shard(n).timelines, t)
	}
	if l.Row != nil {
		s.recorded = new(catalog.StreamRow)
		*s.recorded, err = catalog.DecodeStream(l.Row)
	}
	return err
}

func (b *basis) learnCaptured(s *Stream, rows *catalog.StreamShards) {
	if s.captured = &rows.Stream; b.snapshotIsNewer() || s.recorded == nil {
		s.recorded, s.wasLeftOut = s.captured, nil
	}
	generation := b.Snapshot.ID.Generation
	if generation > max(s.bases.Generation, 1) {
		s.bases = catalog.BasesOf(*rows, generation)
	}
	for _, row := range rows.Shards {
		sh := s.shard(row.ID.Shard)
		if sh.Captured = &row.Base; generation >= s.bases.Generation {
			sh.expect(row.Base)
		}
	}
}
