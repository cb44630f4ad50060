package tombstone

import (
	"context"
	"math/rand/v2"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

const (
	// mendFiles is about how many files an ordinary [Mend] reads, besides those that lack a copy.
	mendFiles = 500
	// mendRows is how many rows it looks for at a time.
	mendRows = 100_000
	// readSingles is up to how many rows it checks the content of all single objects. Their keys say all that a restore needs.
	readSingles = 1000
)

// Mend replaces damaged objects and copies, and stores the catalog's tombstones that the bucket lacks. It returns
// the folded files that are lost. It reads the suspected files and a sample, or with thorough everything.
func Mend(ctx context.Context, cat *catalog.Catalog, store *tiering.Store, thorough bool, suspected func(tiering.TombstoneFile) bool) ([]tiering.TombstoneFile, error) {
	_, many, err := cat.Tombstones().ListAll(ctx, meta.StreamName{}, readSingles)
	if err == nil {
		err = store.Mender().Tombstones(ctx, nil, thorough || !many)
	}
	if err != nil {
		return nil, err
	}
	lost, err := mendCopies(ctx, cat, store, func(f tiering.TombstoneFile) bool { return thorough || suspected(f) })
	if err != nil {
		return nil, err
	}
	var wanted []meta.Tombstone
	if err := eachPage(ctx, cat, func(page []catalog.TombstoneRow) (err error) {
		for _, row := range page {
			wanted = append(wanted, row.Tombstone)
		}
		if len(wanted) >= mendRows {
			err, wanted = storeLacking(ctx, cat, store, wanted), nil
		}
		return err
	}); err != nil || len(wanted) == 0 {
		return lost, err
	}
	return lost, storeLacking(ctx, cat, store, wanted)
}

func mendCopies(ctx context.Context, cat *catalog.Catalog, store *tiering.Store, read func(tiering.TombstoneFile) bool) (lostFolded []tiering.TombstoneFile, _ error) {
	folded, err := cat.Tombstones().Folded(ctx)
	if err != nil {
		return nil, err
	}
	copies, err := tiering.ListTombstoneFiles(ctx, store)
	if err != nil || len(copies) == 0 && folded.File == "" {
		return nil, err
	}
	lost, err := tiering.TombstoneScan{
		Newest: folded.File, Both: true, Twice: true,
		Omit: func(f tiering.TombstoneFile) bool {
			return !read(f) && copies[f] == 2 && rand.IntN(len(copies)) >= mendFiles
		},
		Visit: func(set *tiering.TombstoneSet) error {
			if len(set.Damaged) == 0 {
				return nil
			}
			return set.Put(ctx, store)
		},
	}.Run(ctx, store)
	for _, f := range lost {
		if f.Number > 0 {
			lostFolded = append(lostFolded, f)
		} else if err == nil { // Its tombstones are folded, or still have their rows.
			err = remove(ctx, store, f.Keys())
		}
	}
	return lostFolded, err
}

func storeLacking(ctx context.Context, cat *catalog.Catalog, store *tiering.Store, wanted []meta.Tombstone) error {
	s := newSearch(wanted)
	for t, err := range tiering.SingleTombstones(ctx, store) {
		if err != nil {
			return err
		}
		s.found(t)
	}
	if err := s.inFiles(ctx, store, ""); err != nil {
		return err
	}
	lacking := s.left()
	if len(lacking) == 0 || Batched(len(lacking)) {
		return Secure(ctx, store, lacking, true)
	}
	return store.Mender().Tombstones(ctx, lacking, false) // Secure may remember that it has stored them.
}

// GiveUp replaces a lost folded file by an empty one.
func GiveUp(ctx context.Context, store *tiering.Store, lost tiering.TombstoneFile) error {
	next := lost
	next.Version++
	if err := PutVerified(ctx, store, tiering.NewTombstoneSet(next, nil)); err != nil {
		return err
	}
	return remove(ctx, store, lost.Keys())
}
