package pack

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
)

// Extent is a range of offsets, [First, Next), and a slice that holds them.
type Extent struct {
	*Entry
	First, Next meta.Offset
}

// Origin returns the mark that a lineage continues and the offset at which it does, from the
// entries of one shard. The lineage's first slice tells both. Without it the cut does, although the
// replica that survived an abandon may have continued from another mark. Found is false if the
// entries have neither, or the lineage continues nothing.
func Origin(entries []Entry, lineage meta.Lineage) (parent MarkID, next meta.Offset, found bool) {
	var link *Entry
	for i := range entries {
		e := &entries[i]
		if e.Lineage != lineage || e.Parent.IsZero() || e.Parent.Lineage == lineage {
			continue
		}
		if link == nil || link.IsCut() && !e.IsCut() || link.IsCut() == e.IsCut() && e.FirstOffset < link.FirstOffset {
			link = e
		}
	}
	if link == nil {
		return MarkID{}, 0, false
	}
	return link.Parent, link.FirstOffset, true
}

// Resolve returns the slices that hold the offsets [first, next) of a lineage's history, from the
// entries of one shard in any order. The extents are ascending and disjoint, and point into
// entries. An offset that no entry provides is left out.
//
// A slice of an earlier lineage counts only below the offset at which its successor began, so
// records that a restore or an abandon discarded are never returned, whichever entries are absent.
func Resolve(entries []Entry, lineage meta.Lineage, first, next meta.Offset) []Extent {
	var candidates []Extent
	for more := true; more && first < next; {
		parent, origin, found := Origin(entries, lineage)
		for i := range entries {
			e := &entries[i]
			if x := (Extent{e, max(e.FirstOffset, first), min(e.NextOffset, next)}); e.Lineage == lineage && x.First < x.Next {
				candidates = append(candidates, x)
			}
		}
		lineage, next, more = parent.Lineage, min(next, origin), found && parent.Lineage < lineage
	}
	// Of the slices that begin together, the longest saves the most requests.
	slices.SortStableFunc(candidates, func(a, b Extent) int { return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Next, a.Next)) })
	extents := candidates[:0]
	for _, x := range candidates {
		if x.First = max(x.First, first); x.First < x.Next {
			extents, first = append(extents, x), x.Next
		}
	}
	return extents
}

// Gap returns the first range within [first, next) that ascending extents do not cover. The range
// is empty if they cover all of it.
func Gap(extents []Extent, first, next meta.Offset) (from, to meta.Offset) {
	for _, x := range extents {
		if x.First > first {
			return min(first, next), min(x.First, next)
		}
		first = max(first, x.Next)
	}
	return min(first, next), next
}
