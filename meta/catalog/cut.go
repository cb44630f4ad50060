package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// dirCuts holds one key for each shard that has left a lineage behind. It is written only
// together with the shard's row. A release that does not know the key never reads it, and
// if such a release changes the lineage, the key names an earlier one and is ignored.
const dirCuts = "cuts/"

// maxCuts is how many earlier lineages of a shard are remembered.
const maxCuts = 64

func cutsKey(id meta.ShardID) string { return dirCuts + id.Key() }

// Cut says how much a shard shares with one of its earlier lineages.
type Cut struct {
	Lineage meta.Lineage `json:"lineage"`
	// Next is the offset below which the records of that lineage are proven to be the
	// records that the shard has now.
	Next meta.Offset `json:"next"`
}

type cutsWire struct {
	Level   uint16       `json:"level"`
	Lineage meta.Lineage `json:"lineage"` // the cuts hold only while the row is of this lineage
	Cuts    []Cut        `json:"cuts"`
}

// Cuts lists what the row's lineage shares with earlier ones, oldest first. Nothing is known
// of a lineage that is not listed.
func (c *Catalog) Cuts(ctx context.Context, row ShardRow) ([]Cut, error) {
	kv, found, _, err := c.kv.Get(ctx, cutsKey(row.ID))
	if err != nil {
		return nil, err
	}
	var cuts []Cut
	if found {
		w, err := decode(kv, 1, func(w *cutsWire) uint16 { return w.Level })
		if err != nil {
			return nil, err
		}
		if w.Lineage == row.Lineage {
			cuts = w.Cuts
		}
	}
	if row.inherits() {
		cuts = withCut(cuts, Cut{Lineage: row.Base.Lineage, Next: row.Base.Next})
	}
	return cuts, nil
}

// inherits reports whether the row's base is a manifest of an earlier lineage, as it is after
// a restore. The two lineages then share the records of that manifest.
func (s ShardRow) inherits() bool { return !s.Base.IsZero() && s.Base.Lineage < s.Lineage }

// withCut adds a cut. Of two for one lineage, the higher one counts, since both are proven.
func withCut(cuts []Cut, cut Cut) []Cut {
	i, found := slices.BinarySearchFunc(cuts, cut, func(a, b Cut) int { return cmp.Compare(a.Lineage, b.Lineage) })
	if !found {
		return slices.Insert(cuts, i, cut)
	}
	cuts[i].Next = max(cuts[i].Next, cut.Next)
	return cuts
}

// cutAt returns the cuts of the lineage that follows the row's and shares its records below next.
func (c *Catalog) cutAt(ctx context.Context, row ShardRow, next meta.Offset) ([]Cut, error) {
	cuts, err := c.Cuts(ctx, row)
	for i := range cuts {
		cuts[i].Next = min(cuts[i].Next, next)
	}
	return withCut(cuts, Cut{Lineage: row.Lineage, Next: next}), err
}

// putCuts is the operation that stores the cuts of a row.
func putCuts(row ShardRow, cuts []Cut) Op {
	return Op{Key: cutsKey(row.ID), Value: encode(cutsWire{Level: 1, Lineage: row.Lineage, Cuts: cuts[max(0, len(cuts)-maxCuts):]})}
}
