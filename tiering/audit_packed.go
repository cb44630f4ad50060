package tiering

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// missingSlices returns the offsets of packed ranges that no existing pack holds. Key names the first
// pack that was found missing, or the folder of the packs if no directory lists those offsets.
func (s *Store) missingSlices(ctx context.Context, shard meta.ShardID, ranges []PackedRange) (lost []OffsetRange, key string, err error) {
	exists := map[pack.Key]bool{}
	for again := len(ranges) > 0; again; {
		// A pack that is missing may have been rewritten, so each pass begins with a fresh view.
		entries, err := s.Slices(ctx, shard)
		if err != nil {
			return nil, "", err
		}
		for i := range entries {
			if present, asked := exists[entries[i].Pack]; asked && !present {
				entries[i].NextOffset = entries[i].FirstOffset // The entry may still link two lineages.
			}
		}
		var unknown []pack.Key
		lost = nil
		for _, r := range ranges {
			for _, x := range pack.Resolve(entries, r.Lineage, r.First, r.Next) {
				if _, asked := exists[x.Pack]; !asked {
					unknown, exists[x.Pack] = append(unknown, x.Pack), true
				}
			}
			for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
				lost = append(lost, OffsetRange{gap.First, gap.Next})
			}
		}
		gone, err := s.missingPacks(ctx, unknown)
		if err != nil {
			return nil, "", err
		}
		for _, k := range gone {
			exists[k], key = false, cmp.Or(key, k.String())
		}
		again = len(gone) > 0
	}
	if len(lost) == 0 {
		return nil, "", nil
	}
	return lost, cmp.Or(key, pack.Folder), s.checkUploadsReadable(ctx)
}

func (s *Store) missingPacks(ctx context.Context, keys []pack.Key) ([]pack.Key, error) {
	gone := make([]pack.Key, len(keys))
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(auditRequests)
	for i, key := range keys {
		requests.Go(func() error {
			_, err := s.bucket.Head(ctx, key.String())
			if missing(err) {
				gone[i], err = key, nil
			}
			return err
		})
	}
	err := requests.Wait()
	return slices.DeleteFunc(gone, pack.Key.IsZero), err
}

// checkUploadsReadable fails if the view has left out a pack, which may hold any records.
func (s *Store) checkUploadsReadable(ctx context.Context) error {
	if s.fixed != nil {
		return nil
	}
	for _, u := range s.packs.current.Load().uploads {
		if u.failure.Load() == nil {
			continue
		}
		switch _, err := s.LoadDirectory(ctx, u.Ref); {
		case err == nil:
			u.failure.Store(nil)
			return meta.Errorf(meta.ErrUnavailable, "pack %s has just become readable: try again", u.Key)
		case !missing(err):
			return fmt.Errorf("pack %s may hold records that no other pack has; make it readable; only if it is damaged and has no sound copy, remove it: %w", u.Key, err)
		}
	}
	return nil
}

// unlisted returns the parts of [first, next) that are neither among the manifest's packed ranges
// nor in a slice, and the parts that only slices account for.
func (a *auditor) unlisted(first, next meta.Offset) (gaps []plan.Range, found []PackedRange) {
	search := func(end meta.Offset) {
		for _, x := range pack.Resolve(a.entries, a.m.Lineage, first, end) {
			found = append(found, PackedRange{a.m.Lineage, x.First, x.Next})
		}
		if first < end {
			gaps = append(gaps, plan.Gaps(a.entries, a.m.Lineage, plan.Range{First: first, Next: end})...)
		}
	}
	for _, r := range clipPacked(a.m.Packed, first, next) {
		search(r.First)
		first = r.Next
	}
	search(next)
	return gaps, joinPacked(found)
}
