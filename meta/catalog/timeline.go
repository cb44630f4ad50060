package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// historyLevel is the format level of [FeatureHistory]. From it on, timelines have their marks and their discarded
// branches, and go into the journal and into snapshots.
const historyLevel uint16 = 4

// Timelines says how much of its earlier lineages each shard continues.
type Timelines struct{ c *Catalog }

// ShardTimeline is the timeline of one shard.
type ShardTimeline struct {
	Shard meta.ShardID
	meta.Timeline
}

// FirstLineage returns the lineage with which the cluster's new and restored shards begin.
func (c Cluster) FirstLineage() meta.Lineage {
	if c.Generation > 1 {
		return meta.BranchLineage(c.Generation, c.ID)
	}
	return meta.NewLineage(max(c.Generation, 1), 0)
}

// Get returns the history of the row's lineage.
func (x Timelines) Get(ctx context.Context, row ShardRow) (meta.Timeline, error) {
	var stored ShardTimeline
	kv, found, _, err := x.c.kv.Get(ctx, cutsKey(row.ID))
	if err == nil && found {
		stored, err = decodeTimeline(kv)
	}
	return row.timeline(stored.Timeline), err
}

// timeline completes a stored timeline, which may be zero or out of date, by what the row's base proves.
func (s ShardRow) timeline(t meta.Timeline) meta.Timeline {
	if t.Lineage != s.Lineage {
		t = meta.Timeline{Lineage: s.Lineage}
	}
	if !s.inherits() {
		return t
	}
	i, found := slices.BinarySearchFunc(t.Forks, s.Base.Lineage, func(f meta.Fork, l meta.Lineage) int { return cmp.Compare(f.Lineage, l) })
	if t.Forks = slices.Clone(t.Forks); !found {
		t.Forks = slices.Insert(t.Forks, i, meta.Fork{})
	}
	t.Forks[i] = meta.Fork{Lineage: s.Base.Lineage, Next: max(t.Forks[i].Next, s.Base.Next), Mark: s.Base.Mark, Kept: t.Forks[i].Kept}
	for i++; i < len(t.Forks); i++ { // An interrupted adoption may have left a fork that the base contradicts.
		t.Forks[i].Discarded = t.Forks[i].Discarded || t.Forks[i].Next < s.Base.Next
	}
	return t
}

// put returns the operation that stores a timeline.
func (t ShardTimeline) put() kvstore.Op {
	w := cutsWire{Level: Level, Lineage: t.Lineage}
	if len(t.Forks) > 0 {
		w.Level = historyLevel
		w.Cuts = slices.Clone(t.Forks)
	}
	for len(w.Cuts) > maxCuts { // The oldest discarded branch goes first, and then the oldest ancestor.
		i := max(0, slices.IndexFunc(w.Cuts, func(f meta.Fork) bool { return f.Discarded }))
		w.Cuts = slices.Delete(w.Cuts, i, i+1)
	}
	return kvstore.Op{Key: cutsKey(t.Shard), Value: encode(w)}
}

// record is put for a new timeline, which must reach the journal.
func (t ShardTimeline) record() []kvstore.Op {
	op := t.put()
	return []kvstore.Op{op, pending(op)}
}

func decodeTimeline(kv kvstore.KeyValue) (ShardTimeline, error) {
	w, err := decode(kv, historyLevel, func(w *cutsWire) uint16 { return w.Level })
	if err != nil {
		return ShardTimeline{}, err
	}
	id, err := parseShardKey(kv.Key[len(dirCuts):])
	if err != nil {
		return ShardTimeline{}, corrupt(kv, err)
	}
	return ShardTimeline{id, meta.Timeline{Lineage: w.Lineage, Forks: w.Cuts}}, nil
}

// Import stores the timelines of streams that are about to be restored or adopted. Those of an adoption
// become pending for the journal. It can be repeated.
func (x Timelines) Import(ctx context.Context, streams []StreamShards, adopted bool) error {
	var ops []kvstore.Op
	for _, s := range streams {
		for _, t := range s.Timelines {
			if adopted {
				ops = append(ops, t.record()...)
			} else if implied := s.Shards[t.Shard.Shard].timeline(meta.Timeline{}); !slices.Equal(implied.Forks, t.Forks) {
				ops = append(ops, t.put())
			}
		}
	}
	for len(ops) > 0 {
		n := 0
		for size := 0; n < min(len(ops), importOps) && size < importBytes; n++ {
			size += len(ops[n].Key) + len(ops[n].Value)
		}
		if err := x.c.apply(ctx, "record timelines", func() (kvstore.Transaction, error) { return kvstore.Transaction{Then: ops[:n]}, nil }); err != nil {
			return err
		}
		ops = ops[n:]
	}
	return nil
}

// Pending reports whether the journal may lack the abandon that began the row's lineage.
func (x Timelines) Pending(ctx context.Context, row ShardRow) (bool, error) {
	// The lineage has its one member, and no entry that counts as committed, until it has been served.
	if len(row.Members) != 1 || row.Committed != 0 || row.Epoch == 1 {
		return false, nil
	}
	_, found, _, err := x.c.kv.Get(ctx, dirPending+cutsKey(row.ID))
	return found, err
}

// timeline returns the timeline of the walk's next shard. It reads cuts/ beside shards/, which has the same order.
func (w *streamWalk) timeline(ctx context.Context, row ShardRow) (_ ShardTimeline, err error) {
	key := cutsKey(row.ID)
	for len(w.cuts) > 0 && w.cuts[0].Key < key || len(w.cuts) == 0 && !w.cutsRead {
		if len(w.cuts) > 0 {
			w.cutsAfter, w.cuts = w.cuts[0].Key, w.cuts[1:]
			continue
		}
		page, err := w.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirCuts, After: w.cutsAfter, Limit: 1000, Revision: w.at})
		if err != nil {
			return ShardTimeline{}, err
		}
		w.cuts, w.cutsRead = page.Items, !page.More
	}
	var stored ShardTimeline
	if len(w.cuts) > 0 && w.cuts[0].Key == key {
		stored, err = decodeTimeline(w.cuts[0])
	}
	return ShardTimeline{row.ID, row.timeline(stored.Timeline)}, err
}

// dirCuts holds one key for each shard that has left a lineage behind. It is written only
// together with the shard's row. A release that does not know the key never reads it, and
// if such a release changes the lineage, the key names an earlier one and is ignored.
const dirCuts = "cuts/"

// maxCuts is how many earlier lineages of a shard are remembered.
const maxCuts = 64

func cutsKey(id meta.ShardID) string { return dirCuts + id.Key() }

type cutsWire struct {
	Level   uint16       `json:"level"`
	Lineage meta.Lineage `json:"lineage"` // the cuts hold only while the row is of this lineage
	Cuts    []meta.Fork  `json:"cuts"`
}

// inherits reports whether the row's base is a manifest of an earlier lineage, as it is after
// a restore. The two lineages then share the records of that manifest.
func (s ShardRow) inherits() bool { return !s.Base.IsZero() && s.Base.Lineage < s.Lineage }
