package repack

import (
	"cmp"
	"slices"
)

// table maps 64-bit hashes to values in a fraction of the memory of a map. It must be sorted before it is searched.
type table[V any] []tableRow[V]

type tableRow[V any] struct {
	hash  uint64
	value V
}

func (t *table[V]) add(hash uint64, value V) { *t = append(*t, tableRow[V]{hash, value}) }

// sort also drops all but one of the values of each hash.
func (t *table[V]) sort() {
	slices.SortFunc(*t, func(a, b tableRow[V]) int { return cmp.Compare(a.hash, b.hash) })
	*t = slices.CompactFunc(*t, func(a, b tableRow[V]) bool { return a.hash == b.hash })
}

// find returns the value of a hash, or else a zero value that is not in the table.
func (t *table[V]) find(hash uint64) *V {
	if i, found := slices.BinarySearchFunc(*t, hash, func(row tableRow[V], hash uint64) int { return cmp.Compare(row.hash, hash) }); found {
		return &(*t)[i].value
	}
	return new(V)
}
