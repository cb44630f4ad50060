package tombstone

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// Find returns those of the given incarnations that a folded tombstone covers. It reads the files from the newest
// backwards until all are found, and skips those that are older than the incarnations.
func Find(ctx context.Context, cat *catalog.Catalog, store *tiering.Store, incarnations []meta.Tombstone) ([]meta.Tombstone, error) {
	folded, err := cat.Tombstones().Folded(ctx)
	candidates := slices.DeleteFunc(slices.Clone(incarnations), func(t meta.Tombstone) bool { return t.Through >= folded.Floor })
	if err != nil || len(candidates) == 0 {
		return nil, err
	}
	s := newSearch(candidates)
	err = s.inFiles(ctx, store, folded.File)
	return slices.DeleteFunc(candidates, func(t meta.Tombstone) bool { return slices.Contains(s.open[t.Stream], t) }), err
}

// search has the incarnations for which no tombstone has been found yet.
type search struct {
	open   map[meta.StreamName][]meta.Tombstone
	oldest meta.Incarnation
}

func newSearch(incarnations []meta.Tombstone) *search {
	s := &search{open: map[meta.StreamName][]meta.Tombstone{}, oldest: math.MaxUint64}
	for _, t := range incarnations {
		s.open[t.Stream], s.oldest = append(s.open[t.Stream], t), min(s.oldest, t.Through)
	}
	return s
}

func (s *search) found(t meta.Tombstone) {
	if left := slices.DeleteFunc(s.open[t.Stream], func(o meta.Tombstone) bool { return t.Covers(o.Through) }); len(left) > 0 {
		s.open[t.Stream] = left
	} else {
		delete(s.open, t.Stream)
	}
}

func (s *search) left() []meta.Tombstone {
	return slices.Concat(slices.Collect(maps.Values(s.open))...)
}

// inFiles ignores lost files, which [Mend] reports.
func (s *search) inFiles(ctx context.Context, store *tiering.Store, newest string) error {
	if len(s.open) == 0 {
		return nil
	}
	_, err := tiering.TombstoneScan{
		Newest: newest,
		Omit:   func(f tiering.TombstoneFile) bool { return len(s.open) == 0 || f.Through < s.oldest },
		Visit: func(set *tiering.TombstoneSet) error {
			for _, t := range set.Tombstones {
				s.found(t)
			}
			return nil
		},
	}.Run(ctx, store)
	return err
}

// WithPrefix returns the folded tombstones of the names in a namespace that begin with a prefix. It reads all files.
func WithPrefix(ctx context.Context, cat *catalog.Catalog, store *tiering.Store, prefix meta.StreamName) (map[meta.StreamName]meta.Incarnation, error) {
	folded, err := cat.Tombstones().Folded(ctx)
	if err != nil {
		return nil, err
	}
	found := map[meta.StreamName]meta.Incarnation{}
	if folded.Floor == 0 {
		return found, nil
	}
	_, err = tiering.TombstoneScan{
		Newest: folded.File,
		Visit: func(set *tiering.TombstoneSet) error {
			for _, t := range set.Tombstones {
				if t.Stream.Namespace == prefix.Namespace && strings.HasPrefix(t.Stream.Name, prefix.Name) {
					found[t.Stream] = max(found[t.Stream], t.Through)
				}
			}
			return nil
		},
	}.Run(ctx, store)
	return found, err
}
