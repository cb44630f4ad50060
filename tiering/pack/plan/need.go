package plan

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Fate says whether a shard's stream exists.
type Fate uint8

const (
	// Live is also the fate of a shard that has neither a row nor a tombstone.
	Live Fate = iota
	// Deleted says that the tombstone is in the bucket. Snapshots still keep their marks.
	Deleted
	// Purged is like Deleted, but overrides snapshots.
	Purged
)

// Pin is a mark that a snapshot names, with a slice or with a manifest.
type Pin struct {
	ID   pack.MarkID
	Next meta.Offset // the offset after the mark's last record
}

// rank orders slices that provide the same. The lowest is kept.
type rank uint8

const (
	rankWritten rank = iota // in a pack of this round
	rankIndexed
	// rankFound is behind rankIndexed because a late upload can create a deleted pack again, and a
	// paused compactor may then delete it a second time.
	rankFound
	rankBesideDamage // sound, but in a pack with a damaged slice
	rankDamaged
)

// slot is a slice, and what is needed of it.
type slot struct {
	*pack.Entry
	use  *packUse // of its pack, in its window
	rank rank
	fate Fate

	needed bool
	state  bool        // its state is needed
	final  bool        // its last mark must remain the last of a slice
	from   meta.Offset // its records below this offset are not needed
}

// lineage is the slices of one lineage of a shard.
type lineage struct {
	id      meta.Lineage
	slots   []*slot // the preferred first
	cut     *slot
	opening *slot // the first slice, if it continues an earlier lineage
	wanted  offsets
	visited map[Range]bool // the ranges that have been followed into earlier lineages
	from    meta.Offset    // the lowest start offset of the marks that need the lineage
}

// history is the lineages of one shard, ascending.
type history struct {
	lineages []*lineage
	off      mutation
}

// markNeeded decides what is needed of one shard's slices, which are in the order of the index.
func markNeeded(slots []slot, fate Fate, pins []Pin, off mutation) {
	h := newHistory(slots, off)
	if newest := &slots[len(slots)-1]; fate == Live {
		h.keepNewest(newest)
	}
	if (fate != Purged || off == purgeKeepsPins) && off != ignorePins {
		for _, pin := range pins {
			h.keepMark(pin.ID, pin.Next)
		}
	}
	for _, l := range h.lineages {
		for _, s := range l.slots {
			s.fate, s.from = fate, l.from
			if l.wanted.remove(Range{s.FirstOffset, s.NextOffset}) {
				s.needed = true
			}
		}
	}
}

func newHistory(slots []slot, off mutation) history {
	h := history{off: off}
	for i := range slots {
		if i == 0 || slots[i].Lineage != slots[i-1].Lineage {
			h.lineages = append(h.lineages, &lineage{id: slots[i].Lineage, from: meta.MaxOffset})
		}
		l := h.lineages[len(h.lineages)-1]
		l.slots = append(l.slots, &slots[i])
	}
	for _, l := range h.lineages {
		// Within a rank, later packs have the longer slices.
		slices.SortStableFunc(l.slots, func(a, b *slot) int { return cmp.Or(cmp.Compare(a.rank, b.rank), b.Pack.Compare(a.Pack)) })
		for _, s := range l.slots {
			switch {
			case s.IsCut():
				l.cut = cmp.Or(l.cut, s)
			case !s.Parent.IsZero() && s.Parent.Lineage < l.id && (l.opening == nil || s.FirstOffset < l.opening.FirstOffset):
				l.opening = s
			}
		}
	}
	return h
}

// find returns a lineage, which is empty if the shard has no slice in it.
func (h history) find(id meta.Lineage) *lineage {
	for _, l := range h.lineages {
		if l.id == id {
			return l
		}
	}
	return &lineage{id: id}
}

// keepNewest keeps the mark from which the shard continues.
func (h history) keepNewest(s *slot) {
	if !s.IsCut() {
		h.keepMark(s.ID(), s.NextOffset)
		return
	}
	start := meta.Offset(0)
	if h.off == ignoreCutMark {
		start = meta.MaxOffset
	} else if !s.Parent.IsZero() {
		start = h.keepStart(s.Parent)
	}
	// The lineage may have manifests, so its end is unknown.
	h.keepRecords(h.find(s.Lineage), Range{start, meta.MaxOffset})
}

// keepMark keeps a mark's state and records.
func (h history) keepMark(id pack.MarkID, next meta.Offset) {
	h.keepRecords(h.find(id.Lineage), Range{h.keepStart(id), next})
}

// keepStart keeps the slice that tells a mark's start offset, and returns that offset. A mark
// without a slice has a manifest, or is in a pack that no listing has shown yet. The slice before
// it then gives a lower bound.
func (h history) keepStart(id pack.MarkID) meta.Offset {
	l := h.find(id.Lineage)
	var best *slot
	for _, s := range l.slots {
		if !s.IsCut() && s.Mark <= id.Mark && (best == nil || s.Mark > best.Mark || s.Mark == id.Mark && best.Stateless && !s.Stateless) {
			best = s
		}
	}
	switch {
	case best != nil:
		best.needed, best.final = true, true
		l.from = min(l.from, best.StartOffset)
		best.state = best.state || best.Mark == id.Mark && !best.Stateless
		return best.StartOffset
	case l.cut != nil && !l.cut.Parent.IsZero():
		l.cut.needed = true
		return h.keepStart(l.cut.Parent)
	}
	return 0
}

// keepRecords keeps a range of a lineage's history, and all that [pack.Resolve] follows to find it.
func (h history) keepRecords(l *lineage, r Range) {
	if l.cut != nil && h.off != dropLinks {
		l.cut.needed = true
	}
	l.from = min(l.from, r.First)
	if r.First >= r.Next || l.visited[r] {
		return
	}
	l.wanted.add(r)
	if len(h.lineages) == 1 && l == h.lineages[0] && l.opening == nil {
		return
	}
	if l.visited == nil {
		l.visited = map[Range]bool{}
	}
	l.visited[r] = true
	for _, link := range []*slot{l.cut, l.opening} {
		if link != nil && !link.Parent.IsZero() && r.First < link.FirstOffset {
			link.needed = link.needed || h.off != dropLinks
			h.keepRecords(h.find(link.Parent.Lineage), Range{r.First, min(r.Next, link.FirstOffset)})
		}
	}
	// The cut of an abandon is no upper bound. The replica that continues may have confirmed later
	// marks, and a manifest may list their records. The cut may also have been lost with the
	// catalog. So the earlier lineages of the generation keep these offsets too, and all earlier
	// lineages do if nothing says which of them this one continues.
	unlinked := l.cut == nil && l.opening == nil
	for _, earlier := range h.lineages {
		abandoned := earlier.id.Generation() == l.id.Generation() && h.off != trustAbandonCut
		if earlier.id < l.id && (abandoned || unlinked) {
			h.keepRecords(earlier, r)
		}
	}
}

// movable reports whether the slice is needed and can be copied.
func (s *slot) movable() bool { return s.needed && s.rank != rankDamaged }

// neededBytes returns about how many bytes a rewrite would keep of the slice.
func (s *slot) neededBytes() int64 {
	if !s.needed {
		return 0
	}
	n := s.Size() - s.trimmedBytes()
	if !s.state {
		n -= int64(s.StateLen)
	}
	return n
}

// trimmedBytes returns the size of the blocks that hold no needed record.
func (s *slot) trimmedBytes() (n int64) {
	for _, b := range s.Blocks {
		if !s.needed || b.NextOffset <= s.from {
			n += int64(b.Len)
		}
	}
	return n
}
