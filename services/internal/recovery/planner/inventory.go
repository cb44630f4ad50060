package planner

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// The folders that hold the objects of single shards.
const (
	segmentFolder  = "streams/"
	manifestFolder = "manifests/"
)

type streamID struct {
	name        meta.StreamName
	incarnation meta.Incarnation
}

func streamOf(id meta.ShardID) streamID { return streamID{id.Stream, id.Incarnation} }

// stream is all that the bucket says about one incarnation.
type stream struct {
	streamID
	shards []*Shard

	// recorded is its newest row in the journal or the snapshot, and bases say where it continued after earlier restores.
	recorded *catalog.StreamRow
	bases    catalog.Bases
	captured *catalog.StreamRow // its row in the plan's snapshot
	leftOut  *catalog.LeftOut   // by an earlier restore

	fate fate
	row  catalog.StreamRow // with which it is restored
}

// stream returns an incarnation, which it adds if necessary.
func (p *Plan) stream(id streamID) *stream {
	s := p.byID[id]
	if s == nil {
		s = &stream{streamID: id}
		p.byID[id], p.Archive.Floor = s, max(p.Archive.Floor, id.incarnation+1)
	}
	return s
}

// shard returns a shard, and adds it and those before it if necessary.
func (s *stream) shard(n uint32) *Shard {
	for i := uint32(len(s.shards)); i <= n; i++ {
		s.shards = append(s.shards, &Shard{id: meta.ShardID{Stream: s.name, Incarnation: s.incarnation, Shard: i}, stream: s})
	}
	return s.shards[n]
}

func (p *Plan) shard(id meta.ShardID) *Shard { return p.stream(streamOf(id)).shard(id.Shard) }

// counts reports whether an object of a lineage is to be considered, and notes its generation.
func (p *Plan) counts(lineage meta.Lineage) bool {
	if p.own(lineage.Generation()) {
		return false
	}
	p.Newest = max(p.Newest, lineage.Generation())
	return true
}

// listShards lists the manifests first, so that a running cluster has stored all that they name.
func (p *Plan) listShards(ctx context.Context) error {
	for m, err := range p.store.Manifests(ctx) {
		if err != nil {
			return err
		}
		if p.counts(m.ID.Lineage) {
			sh := p.shard(m.Shard)
			sh.manifests = append(sh.manifests, m.ID)
		}
	}
	for info, err := range p.store.Bucket().List(ctx, segmentFolder, "") {
		if err != nil {
			return err
		}
		if k, err := tiering.ParseSegmentKey(info.Key); err == nil && p.counts(k.Lineage) {
			sh := p.shard(k.Shard)
			sh.lastSegment = later(sh.lastSegment, tiering.ManifestID{Lineage: k.Lineage, Mark: k.Base})
			if k.ID.Version() != derivedID {
				sh.uploaded, p.served = true, max(p.served, k.Lineage.Generation())
			}
			p.sizes[info.Key] = info.Size
		}
	}
	for i := range p.opts.Tails {
		p.shard(p.opts.Tails[i].Shard).tail = &p.opts.Tails[i]
	}
	return p.listSlices(ctx)
}

// derivedID is the version of the UUIDs of the segments that an undelete or a restore writes.
const derivedID = 5

func (p *Plan) listSlices(ctx context.Context) (err error) {
	var known *tiering.Packs
	if p.opts.Known != nil {
		known = p.opts.Known.Archive.Packs
	}
	packs, losses, err := p.salvager.ReadPacks(ctx, known, p.opts.AcceptLoss)
	if err != nil || packs == nil {
		return err
	}
	p.Archive.Packs, p.Archive.Losses = packs, slices.Clone(losses)
	p.counts(meta.NewLineage(packs.Root.Generation, 0))
	for i := range packs.Entries {
		if e := &packs.Entries[i]; p.counts(e.Lineage) && !e.IsCut() {
			p.shard(e.Shard).uploaded, p.served = true, max(p.served, e.Lineage.Generation())
		}
	}
	return nil
}

// readTombstones lists the tombstones twice if packs may hold the slices of deleted streams.
func (p *Plan) readTombstones(ctx context.Context) error {
	all, listings := slices.Concat(p.settings.Tombstones, p.Journal.Tombstones), 1
	if p.Archive.Packs != nil {
		listings = 2
	}
	if p.opts.Known != nil {
		all = append(all, p.opts.Known.Archive.Deleted...)
	}
	for range listings {
		for t, err := range p.store.Tombstones(ctx) {
			if err != nil {
				return err
			}
			all = append(all, t)
		}
	}
	p.Archive.Deleted = sortTombstones(all)
	p.Archive.Tombstones = lastOfEach(p.Archive.Deleted)
	for _, t := range p.Archive.Tombstones {
		p.Archive.Floor = max(p.Archive.Floor, t.Through+1)
	}
	return nil
}

func sortTombstones(all []meta.Tombstone) []meta.Tombstone {
	slices.SortFunc(all, func(a, b meta.Tombstone) int {
		return streamID{a.Stream, a.Through}.compare(streamID{b.Stream, b.Through})
	})
	return slices.Compact(all)
}

// lastOfEach returns the last of each name's sorted tombstones.
func lastOfEach(sorted []meta.Tombstone) (last []meta.Tombstone) {
	for i, t := range sorted {
		if i+1 == len(sorted) || sorted[i+1].Stream != t.Stream {
			last = append(last, t)
		}
	}
	return last
}

func (id streamID) compare(o streamID) int {
	return meta.ShardID{Stream: id.name, Incarnation: id.incarnation}.Compare(meta.ShardID{Stream: o.name, Incarnation: o.incarnation})
}

func later(a, b tiering.ManifestID) tiering.ManifestID {
	if pack.MarkID(a).Compare(pack.MarkID(b)) < 0 {
		return b
	}
	return a
}

func markOf(b catalog.Base) tiering.ManifestID {
	return tiering.ManifestID{Lineage: b.Lineage, Mark: b.Mark}
}
