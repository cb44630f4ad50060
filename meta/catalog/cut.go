package catalog

import "github.com/varve-io/varve/meta"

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
