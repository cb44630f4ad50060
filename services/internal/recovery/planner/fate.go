package planner

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// fate is what becomes of an incarnation.
type fate uint8

const (
	ignored fate = iota // It is none of the plan's business.
	restored
	revived   // It is deleted, but holds the dead letters of a restored queue. It gets a new incarnation.
	deleted   // A tombstone covers it.
	reserved  // It stays in the bucket, and keeps its name.
	discarded // It stays in the bucket until the cluster inherits that.
)

func (f fate) restores() bool { return f == restored || f == revived }

func (b *basis) decideFates(sorted []*Stream) {
	for _, s := range sorted {
		s.Fate = b.fateOf(s, b.dead[s.Name])
	}
	b.settleNames(sorted, false)
	b.followOwners(sorted)
	b.settleNames(sorted, true)
	for i, s := range sorted {
		if s.Row.Incarnation = s.Incarnation; s.Fate == revived {
			s.Row.Incarnation = max(b.dead[s.Name], lastOfName(sorted[i:]).Incarnation) + 1
		}
	}
}

func lastOfName(sorted []*Stream) *Stream {
	for len(sorted) > 1 && sorted[1].Name == sorted[0].Name {
		sorted = sorted[1:]
	}
	return sorted[0]
}

func (b *basis) includes(name meta.StreamName) bool {
	return b.opts.Include == nil || b.opts.Include(name)
}

// fateOf decides about an incarnation without regard to any other.
func (b *basis) fateOf(s *Stream, dead meta.Incarnation) fate {
	captured := b.Exact && s.captured != nil
	switch {
	case s.Incarnation <= dead:
		return deleted
	case b.opts.Goal == ToAdopt && s.wasLeftOut == nil:
		return ignored
	case b.opts.Goal == ToAdopt:
		return restored
	case s.unpromoted(s.recorded):
		return discarded
	case !captured && (s.wasLeftOut != nil && s.wasLeftOut.Discarded || s.recorded == nil && !s.complete()):
		return discarded
	case !b.includes(s.Name):
		return reserved
	case !b.Exact || captured:
		return restored
	case s.Incarnation < b.snapshotFloor: // The snapshot's cluster had left it out.
		return reserved
	}
	return discarded
}

// complete is false for the copy of an undelete that has not finished.
func (s *Stream) complete() bool {
	return slices.ContainsFunc(s.Shards, func(sh *Shard) bool {
		return sh.uploaded || len(sh.manifests) > 0 || sh.tail != nil || sh.marked
	})
}

// unpromoted reports whether a stream is a copy from Kafka that lacks records or positions, going by one of its rows. The
// row may be outdated, but only a shard of a promoted copy can have had a leader.
func (s *Stream) unpromoted(row *catalog.StreamRow) bool {
	led := slices.ContainsFunc(s.Shards, func(sh *Shard) bool { return sh.uploaded || sh.tail != nil })
	return row != nil && row.Config.Migration.Copying() && !led
}

// settleNames discards all but one of the incarnations that want the same name, among the internal streams
// or the others.
func (b *basis) settleNames(sorted []*Stream, internal bool) {
	var holder *Stream
	for _, s := range sorted {
		if s.Name.Internal() != internal || s.late && b.opts.Goal == ToExport || !s.Fate.restores() && s.Fate != reserved {
			continue
		}
		switch {
		case holder == nil || holder.Name != s.Name:
			holder = s
		// A cluster that a restore has replaced may have gone on to create the later one.
		case b.Exact && holder.captured != nil, s.recorded == nil && b.generationOf(s) < max(holder.bases.Generation, b.generationOf(holder)):
			s.Fate = discarded
		default:
			holder.Fate, holder = discarded, s
		}
	}
}

// followOwners ties the internal streams to the streams that they belong to.
func (b *basis) followOwners(all []*Stream) {
	open := func(s *Stream) bool { return s.Name.Internal() && s.Fate != restored && s.Fate != ignored }
	if !slices.ContainsFunc(all, open) {
		return
	}
	owners := map[string]*Stream{}
	for _, s := range all {
		if !s.Name.Internal() && (s.Fate == restored || s.Fate == reserved) {
			owners[meta.InternalPrefixOf(s.Name)] = s
		}
	}
	for _, s := range all {
		if !open(s) {
			continue
		}
		owner := owners[ownerPrefix(s.Name)]
		letters := owner != nil && strings.HasPrefix(s.Name.Name, meta.DeadLetterPrefix(owner.Name, owner.Incarnation))
		switch {
		case s.Fate == deleted:
			if b.Exact && s.captured != nil && letters && owner.Fate == restored && !s.purged && s.Incarnation > b.purged[s.Name] {
				s.Fate = revived
			}
		case owner != nil && owner.Fate == reserved:
			if letters && (s.wasLeftOut == nil || !s.wasLeftOut.Discarded) && s.complete() {
				s.Fate = reserved
			}
		case s.Fate != reserved:
		case b.opts.Goal == ToMove, b.opts.Goal == ToBackUp, b.Exact && s.captured == nil:
			s.Fate = discarded
		default: // No operator could adopt it, and the cluster may need its name.
			s.Fate = restored
		}
	}
}

// findPurged serves a bucket whose journal may lack a purge. That shows only once it has removed all manifests and
// indexed slices of a deleted stream for which a snapshot names an archive.
func findPurged(sorted []*Stream) {
	var left meta.StreamName // An incarnation so far has objects.
	for _, s := range sorted {
		if s.complete() {
			left = s.Name
		}
		s.purged = s.archived && left != s.Name
	}
}
