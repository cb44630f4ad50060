package planner

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Beyond is a range of archived offsets of another lineage that a shard's history does not have. A restore to a
// snapshot has discarded them, or a cluster has archived them after it was replaced.
type Beyond struct {
	Mark tiering.ManifestID
	tiering.OffsetRange
}

func (b *basis) findsBeyond() bool {
	return b.opts.Snapshot == "" && (b.opts.Goal.restores() || b.opts.Goal == ToExport)
}

// leftBehind returns the newest mark of each lineage that may have gone on after the shard left it, newest first.
func (b *basis) leftBehind(sh *Shard) []tiering.ManifestID {
	marks := slices.SortedFunc(b.marks(sh), func(x, y tiering.ManifestID) int { return pack.MarkID(y).Compare(pack.MarkID(x)) })
	marks = slices.CompactFunc(marks, func(x, y tiering.ManifestID) bool { return x.Lineage == y.Lineage })
	return slices.DeleteFunc(marks, func(id tiering.ManifestID) bool {
		f, _ := sh.Timeline.Find(id.Lineage)
		return id.Mark <= f.Mark || id.Lineage == sh.current.Lineage && !sh.resumed
	})
}

// addBeyond adds the offsets of a mark that neither the shard nor its ranges so far have.
func (sh *Shard) addBeyond(id tiering.ManifestID, r tiering.OffsetRange) {
	t := sh.timelineOf(id.Lineage)
	r.First = max(r.First, sh.Timeline.Shared(t))
	if f, known := sh.Timeline.Find(id.Lineage); !known || f.Discarded { // It may be an ancestor that nothing records.
		bound := sh.Timeline.Bound(id.Lineage)
		sh.unproven, r.First = sh.unproven || r.First < min(bound, r.Next), max(r.First, bound)
	}
	for _, other := range sh.Beyond {
		if other.First <= r.First {
			r.First = max(r.First, min(other.Next, t.Shared(sh.timelineOf(other.Mark.Lineage))))
		}
	}
	if r.First < r.Next {
		sh.Beyond = append(sh.Beyond, Beyond{id, r})
	}
}

func (c *checker) findBeyond(ctx context.Context, sh *Shard) error {
	if !c.findsBeyond() || c.Exact || sh.Of.Stream.Internal() {
		return nil
	}
	for _, id := range c.leftBehind(sh) {
		if m, err := c.describeMark(ctx, sh, id); err == nil {
			sh.addBeyond(id, tiering.OffsetRange{First: m.StartOffset, Next: m.NextOffset})
		} else if !damaged(err) && !errors.Is(err, tiering.ErrUnreadable) { // Nothing keeps such a mark.
			return err
		}
	}
	return nil
}

// BeyondRange is a [Beyond] with its shard.
type BeyondRange struct {
	Beyond
	Shard    meta.ShardID
	MaxBytes int64 // the size of all of the shard's segments and slices
}

// EachBeyond passes on the ranges that lie beyond a cut, a batch at a time, with a store that can read their marks.
// A shard's oldest range comes first.
func (p *Plan) EachBeyond(visit func([]BeyondRange, *tiering.Store) error) error {
	return p.batches(func(streams []*Stream) error {
		var ranges []BeyondRange
		var entries []pack.Entry
		for _, s := range streams {
			for _, sh := range s.Shards {
				size := sh.ListedBytes
				for i := 0; i < len(sh.Entries) && len(sh.Beyond) > 0; i++ {
					entries, size = append(entries, sh.Entries[i]), size+sh.Entries[i].BodyLen()
				}
				for _, b := range slices.Backward(sh.Beyond) {
					ranges = append(ranges, BeyondRange{b, sh.Of, size})
				}
			}
		}
		v := salvager(p.source, p.Packs, entries)
		defer v.Close()
		return visit(ranges, v.Store())
	})
}
