package memkv

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// maxRecent is the number of keys that an order collects before it merges them.
const maxRecent = 1024

// order keeps the keys of a store sorted, so that a range costs only the keys that it returns.
// New keys go into a short list of their own, because inserting into the long one is slow.
type order struct{ older, recent []string }

func orderOf(keys map[string][]version) order {
	return order{older: slices.Sorted(maps.Keys(keys))}
}

// add inserts a key that the order does not have.
func (o *order) add(key string) {
	i, _ := slices.BinarySearch(o.recent, key)
	if o.recent = slices.Insert(o.recent, i, key); len(o.recent) == maxRecent {
		all := make([]string, 0, len(o.older)+maxRecent)
		*o = order{older: slices.AppendSeq(all, o.keys("", ""))}
	}
}

// keys yields in order the keys that have the prefix and are not below from.
func (o *order) keys(prefix, from string) iter.Seq[string] {
	rest := func(list []string) []string {
		i, _ := slices.BinarySearch(list, max(prefix, from))
		return list[i:]
	}
	return func(yield func(string) bool) {
		for a, b := rest(o.older), rest(o.recent); len(a)+len(b) > 0; a = a[1:] {
			if len(a) == 0 || len(b) > 0 && b[0] < a[0] {
				a, b = b, a
			}
			if !strings.HasPrefix(a[0], prefix) || !yield(a[0]) {
				return
			}
		}
	}
}
