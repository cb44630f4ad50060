package catalog

import (
	"context"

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
	Cuts    []meta.Fork  `json:"cuts"`
}

// Cuts lists what the row's lineage shares with earlier ones, oldest first. Nothing is known
// of a lineage that is not listed.
//
// Deprecated: Use [Timelines.Get].
func (x Timelines) Cuts(ctx context.Context, row ShardRow) ([]Cut, error) {
	t, err := x.Get(ctx, row)
	if err != nil {
		return nil, err
	}
	var cuts []Cut
	for _, f := range t.Forks {
		cuts = append(cuts, Cut{f.Lineage, f.Next})
	}
	return cuts, nil
}

// inherits reports whether the row's base is a manifest of an earlier lineage, as it is after
// a restore. The two lineages then share the records of that manifest.
func (s ShardRow) inherits() bool { return !s.Base.IsZero() && s.Base.Lineage < s.Lineage }
