package feed

import "github.com/varve-io/varve/meta"

// index knows what a feed's shard has of its recently active sources. It does no I/O. It runs ahead of the
// commits, and must be dropped if one of its appends fails.
type index struct {
	lineage meta.Lineage
	// Every source that has a copy from first up to tail is in sources.
	first, tail meta.Offset
	wanted      meta.Offset // The parts since the last prune need first to be this low.
	pruned      meta.Offset // The tail at the last prune.
	sources     map[Source]indexed
	counted     counted
}

type indexed struct {
	next   meta.Offset // Of the source.
	at     meta.Offset // The source's copies precede this offset of the feed.
	recent bool        // A part has arrived since the last prune.
}

func newIndex(lineage meta.Lineage, tail meta.Offset) *index {
	return &index{lineage: lineage, first: tail, tail: tail, wanted: tail, pruned: tail, sources: map[Source]indexed{}}
}

// judgeAll is judge for the parts of a message. The answers hold at the tail after the last part, which becomes
// their floor. That matters if two leaderships of a source share the message.
func (x *index) judgeAll(parts []Part, start meta.Offset, missed *Missed) (next []meta.Offset, accepted []bool) {
	next, accepted = make([]meta.Offset, len(parts)), make([]bool, len(parts))
	for i := range parts {
		next[i], accepted[i] = x.judge(&parts[i], start, missed)
	}
	for i := range parts {
		if next[i] != 0 {
			next[i] = x.sources[parts[i].Source].next
		}
	}
	return next, accepted
}

// judge returns where the source of a part continues, or 0 if that is not known. It also reports whether the
// part's copies must be appended, and adds to the missed records. Start is the feed's first offset.
func (x *index) judge(p *Part, start meta.Offset, missed *Missed) (next meta.Offset, accepted bool) {
	held, known := x.sources[p.Source]
	if p.Deleted {
		if next := x.counted.next(p.Source); next > held.next {
			held, known = indexed{next, x.tail, true}, true
			x.sources[p.Source] = held
		}
	}
	switch {
	case p.FeedLineage != x.lineage && !p.Deleted:
		return 0, false
	case !known && p.Floor < x.first && (start < x.first || !p.Deleted):
		x.wanted = min(x.wanted, p.Floor)
		return 0, false
	case held.next >= p.Next, held.next > p.From && !p.Deleted:
		return held.next, false
	case p.Deleted:
		missed.Deleted += uint64(p.Next - max(held.next, p.From))
		x.counted = x.counted.with(p.Source, p.Next)
	}
	if missed.Removed += p.Removed; p.Deleted || p.Removed > 0 {
		missed.Source = p.ID.Stream.String()
	}
	x.tail += meta.Offset(p.Copies)
	x.sources[p.Source] = indexed{p.Next, x.tail, true}
	return p.Next, true
}

// extend adds the newest copy of each source from an offset up to first.
func (x *index) extend(from meta.Offset, found map[Source]indexed) {
	for source, last := range found {
		if _, newer := x.sources[source]; !newer {
			x.sources[source] = last
		}
	}
	x.first = from
}

// prune forgets the sources that were not needed since the last call.
func (x *index) prune() {
	x.first = max(x.first, min(x.pruned, x.wanted))
	x.pruned, x.wanted = x.tail, x.tail
	kept := map[Source]indexed{}
	for source, held := range x.sources {
		if held.at > x.first || held.recent {
			kept[source] = indexed{next: held.next, at: held.at}
		}
	}
	x.sources = kept
}
