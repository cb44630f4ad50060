package plan

import (
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
)

// Range is the offsets [First, Next).
type Range struct{ First, Next meta.Offset }

// offsets is a set of offsets: ascending, disjoint ranges, none of them empty.
type offsets []Range

func (s *offsets) add(r Range) {
	if r.First >= r.Next {
		return
	}
	s.remove(r)
	*s = slices.Insert(*s, s.above(r.First), r)
}

// remove takes a range out of the set, and reports whether the set had any of its offsets.
func (s *offsets) remove(r Range) bool {
	set := *s
	from := s.above(r.First)
	to := from
	for to < len(set) && set[to].First < r.Next {
		to++
	}
	if from == to || r.First >= r.Next {
		return false
	}
	rest := make([]Range, 0, 2)
	if first := set[from].First; first < r.First {
		rest = append(rest, Range{first, r.First})
	}
	if next := set[to-1].Next; next > r.Next {
		rest = append(rest, Range{r.Next, next})
	}
	*s = slices.Replace(set, from, to, rest...)
	return true
}

// above returns the index of the first range that ends above an offset.
func (s *offsets) above(o meta.Offset) int {
	return sort.Search(len(*s), func(i int) bool { return (*s)[i].Next > o })
}
