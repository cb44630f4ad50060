package planner

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// fate is what becomes of an incarnation.
type fate uint8

const (
	restored  fate = iota
	revived        // It is deleted, but holds the dead letters of a restored queue. It gets a new incarnation.
	deleted        // A tombstone covers it.
	reserved       // It stays in the bucket, and keeps its name.
	discarded      // It stays in the bucket until the cluster inherits that.
	ignored        // It is none of the plan's business.
)

func throughOf(tombstones []meta.Tombstone) map[meta.StreamName]meta.Incarnation {
	through := make(map[meta.StreamName]meta.Incarnation, len(tombstones))
	for _, t := range tombstones {
		through[t.Stream] = max(through[t.Stream], t.Through)
	}
	return through
}

func (p *Plan) decideFates(ctx context.Context) error {
	p.defaults, p.newestDefaults = defaultsOf(p.settings.Namespaces), defaultsOf(p.Journal.Namespaces)
	dead := throughOf(p.Archive.Tombstones)
	if err := p.findPurged(ctx, dead); err != nil {
		return err
	}
	all := slices.SortedFunc(maps.Values(p.byID), func(a, b *stream) int { return a.compare(b.streamID) })
	for _, s := range all {
		s.fate = p.fateOf(s, dead[s.name])
	}
	p.settleNames(all, false)
	p.followOwners(all)
	p.settleNames(all, true)
	for i, s := range all {
		switch s.fate {
		case restored:
			p.restored, s.row.Incarnation = append(p.restored, s), s.incarnation
		case revived:
			p.restored, s.row.Incarnation = append(p.restored, s), max(dead[s.name], lastOfName(all[i:]).incarnation)+1
			p.Archive.Floor = max(p.Archive.Floor, s.row.Incarnation+1)
		case deleted:
			if s.captured != nil && !s.name.Internal() && p.includes(s.name) {
				p.Dropped++
			}
			// A purge deletes one incarnation, and a later one's tombstone may be the only one that covers it.
			p.Archive.Deleted = append(p.Archive.Deleted, meta.Tombstone{Stream: s.name, Through: s.incarnation})
		case reserved, discarded:
			p.leaveOut(s)
		case ignored:
		}
	}
	p.Archive.Deleted = sortTombstones(p.Archive.Deleted)
	return nil
}

func lastOfName(sorted []*stream) *stream {
	for len(sorted) > 1 && sorted[1].name == sorted[0].name {
		sorted = sorted[1:]
	}
	return sorted[0]
}

func (p *Plan) includes(name meta.StreamName) bool {
	return p.opts.Include == nil || p.opts.Include(name)
}

// fateOf decides about an incarnation without regard to any other.
func (p *Plan) fateOf(s *stream, dead meta.Incarnation) fate {
	captured := p.Exact && s.captured != nil
	switch {
	case s.incarnation <= dead:
		return deleted
	case p.opts.Adopt != nil && s.leftOut == nil:
		return ignored
	case p.opts.Adopt != nil:
		return restored
	case !captured && (s.leftOut != nil && s.leftOut.Discarded || s.recorded == nil && !s.complete()):
		return discarded
	case !p.includes(s.name):
		return reserved
	case !p.Exact || captured:
		return restored
	case s.incarnation < p.settings.Cluster.Floor: // The snapshot's cluster had left it out.
		return reserved
	}
	return discarded
}

// complete is false for the copy of an undelete that has not finished.
func (s *stream) complete() bool {
	return slices.ContainsFunc(s.shards, func(sh *Shard) bool {
		return sh.uploaded || len(sh.manifests) > 0 || sh.tail != nil || !sh.expected.IsZero()
	})
}

// settleNames discards all but one of the incarnations that want the same name, among the internal streams
// or the others.
func (p *Plan) settleNames(sorted []*stream, internal bool) {
	var holder *stream
	for _, s := range sorted {
		if s.name.Internal() != internal || s.fate == deleted || s.fate >= discarded {
			continue
		}
		switch {
		case holder == nil || holder.name != s.name:
			holder = s
		// A cluster that a restore has replaced may have gone on to create the later one.
		case p.Exact && holder.captured != nil, s.recorded == nil && p.generationOf(s) < holder.bases.Generation:
			s.fate = discarded
		default:
			holder.fate, holder = discarded, s
		}
	}
}

// generationOf returns the highest generation that has written to a stream.
func (p *Plan) generationOf(s *stream) (generation uint32) {
	for _, sh := range s.shards {
		generation = max(generation, later(p.newestMark(sh, 0), sh.lastSegment).Lineage.Generation())
		if sh.tail != nil {
			generation = max(generation, sh.tail.Lineage.Generation())
		}
	}
	return generation
}

// followOwners ties the internal streams to the streams that they belong to.
func (p *Plan) followOwners(all []*stream) {
	open := func(s *stream) bool { return s.name.Internal() && s.fate != restored && s.fate != ignored }
	if !slices.ContainsFunc(all, open) {
		return
	}
	owners, length := map[string]*stream{}, 0
	for _, s := range all {
		if !s.name.Internal() && (s.fate == restored || s.fate == reserved) {
			prefix := meta.InternalPrefixOf(s.name)
			owners[prefix], length = s, len(prefix)
		}
	}
	purged := throughOf(p.Purged)
	for _, s := range all {
		if !open(s) {
			continue
		}
		owner := owners[s.name.Name[:min(length, len(s.name.Name))]]
		letters := owner != nil && strings.HasPrefix(s.name.Name, meta.DeadLetterPrefix(owner.name, owner.incarnation))
		switch {
		case s.fate == deleted:
			if p.Exact && s.captured != nil && letters && owner.fate == restored && s.incarnation > purged[s.name] {
				s.fate = revived
			}
		case owner != nil && owner.fate == reserved:
			if letters && (s.leftOut == nil || !s.leftOut.Discarded) && s.complete() {
				s.fate = reserved
			}
		case s.fate != reserved:
		case p.opts.Elsewhere, p.Exact && s.captured == nil:
			s.fate = discarded
		default: // No operator could adopt it, and the cluster may need its name.
			s.fate = restored
		}
	}
}

func (p *Plan) leaveOut(s *stream) {
	l := catalog.LeftOut{Name: s.name, Incarnation: s.incarnation, Discarded: s.fate == discarded, Bases: s.bases, Unproven: p.doubtAbout(s) != ""}
	var config catalog.StreamConfig
	if s.recorded != nil {
		l.Row, config = catalog.EncodeStream(*s.recorded), s.recorded.Config
	}
	ns := s.name.Namespace
	l.Unproven = l.Unproven || p.Exact && keepsLess(config.Over(p.defaults[ns]), config.Over(p.newestDefaults[ns]))
	p.LeftOut = append(p.LeftOut, l)
}

// findPurged takes the purges from the journal. A bucket without one shows a purge only once it has removed
// all manifests and indexed slices of a stream for which a snapshot names an archive.
func (p *Plan) findPurged(ctx context.Context, dead map[meta.StreamName]meta.Incarnation) error {
	p.Purged = slices.Clone(p.Journal.Purged)
	if p.Journal.Doubt == "" || len(dead) == 0 || p.Archive.Packs == nil {
		return nil
	}
	left := map[meta.StreamName]meta.Incarnation{} // the first incarnation of each name that has objects
	for id, s := range p.byID {
		if s.complete() {
			left[id.name] = min(cmp.Or(left[id.name], id.incarnation), id.incarnation)
		}
	}
	for _, snap := range p.Snapshots {
		rows, err := readSnapshot(ctx, p.store, snap)
		if err != nil && !damaged(err) {
			return err
		}
		for _, row := range rows.Shards {
			id := row.ID
			if first, has := left[id.Stream]; !row.Base.IsZero() && id.Incarnation <= dead[id.Stream] && (!has || first > id.Incarnation) {
				p.Purged = append(p.Purged, meta.Tombstone{Stream: id.Stream, Through: id.Incarnation})
			}
		}
	}
	p.Purged = lastOfEach(sortTombstones(p.Purged))
	return nil
}
