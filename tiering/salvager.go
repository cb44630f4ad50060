package tiering

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Salvager finds out what can still be read of shards, and puts that together again. It shares no cache
// with the store that it was made from, so it sees the bucket as it is. It deletes nothing.
type Salvager struct {
	s    *Store
	from *Store
	bulk *Store // See [Salvager.ChargeTo].
	// fixed are the packs of [Salvager.Use], or nil.
	fixed *Packs
	// sound says which segment references [Salvager.SegmentsIntact] has verified.
	sound sync.Map
	// spare are slices in packs that readers do not use, and that may be deleted soon.
	spare []pack.Entry
	// searched is the newest root at the time of [Salvager.SearchAllPacks], or zero.
	searched pack.RootID
}

// salvageCache bounds the memory of a salvager's store.
const salvageCache = 64 << 20

// NewSalvager returns a salvager that looks for slices as a store does. The caller closes it.
func NewSalvager(from *Store) *Salvager { return newSalvager(from, from.opt, salvageCache) }

func newSalvager(from *Store, o Options, cacheBytes int64) *Salvager {
	o.CacheBytes, o.DiskBytes, o.DiskDir, o.Events = cacheBytes, 0, "", Events{}
	s := newStore(o, from.slots)
	s.ownership.observe(from.ownership)
	for _, key := range from.GivenUp() { // They may be deleted at any moment.
		s.givenUp[key] = struct{}{}
	}
	return &Salvager{s: s, from: from, bulk: from}
}

// Store returns a store that sees the same slices as the salvager. It holds no claim.
func (v *Salvager) Store() *Store { return v.s }

// Close ends running downloads.
func (v *Salvager) Close() { _ = v.s.Close() }

// Use limits the slices to those of packs, which may be nil. No other call may be running.
func (v *Salvager) Use(packs *Packs) {
	v.fixed = cmp.Or(packs, new(Packs))
	v.s.packs.Restrict(v.fixed.of)
}

// SearchAllPacks is [Salvager.Use] with a shard's slices in every pack of the bucket, including those
// that no root names. It needs neither a root, nor the index, nor the level marker. It fails if the
// bucket refuses a pack.
func (v *Salvager) SearchAllPacks(ctx context.Context, shard meta.ShardID) error {
	for range scanAttempts {
		roots, err := v.s.packs.ListRoots(ctx)
		if err != nil {
			return err
		}
		packs, err := v.allSlices(ctx, shard)
		if err != nil {
			return err
		}
		// The compactor deletes a root before its packs, so an unchanged list shows that no slice has moved unseen.
		after, err := v.s.packs.ListRoots(ctx)
		if err != nil || slices.Equal(roots, after) {
			v.Use(packs)
			if len(roots) > 0 {
				v.searched = roots[len(roots)-1]
			}
			return err
		}
	}
	return ErrPacksMoved
}

// checkUnmoved fails with [ErrPacksMoved] if a slice may only seem damaged, because the compactor has
// rewritten and deleted its pack since the search.
func (v *Salvager) checkUnmoved(ctx context.Context, list []stretch) error {
	list = slices.DeleteFunc(slices.Clone(list), func(s stretch) bool { return !s.damaged || s.slice == nil })
	if len(list) == 0 || v.searched == (pack.RootID{}) {
		return nil
	}
	if kept, err := v.s.packs.HasRoot(ctx, v.searched); kept || err != nil {
		return err
	}
	view, err := v.from.packs.FreshView(ctx)
	if err == nil && slices.ContainsFunc(list, func(s stretch) bool { return findRef(view.Root().Packs, s.slice.Pack) == nil }) {
		return ErrPacksMoved
	}
	return err
}

func (v *Salvager) allSlices(ctx context.Context, shard meta.ShardID) (*Packs, error) {
	refs, err := v.s.packs.ListTwice(ctx, pack.Folder)
	if err != nil {
		return nil, err
	}
	p, root := new(Packs), new(pack.Root)
	v.spare = nil
	// The index and the directories are immutable, so the other store's cache may provide them.
	if view, err := v.from.packs.FreshView(ctx); err == nil {
		root = view.Root()
		if indexed, err := v.from.packs.IndexedEntries(ctx, view, shard); err == nil {
			p.Entries = slices.Clone(indexed)
			refs = withoutPacks(refs, view.Root().Packs)
		}
		refs = append(refs, view.Uploads(shard)...) // The listing may omit them.
	}
	refs = slices.DeleteFunc(uniqueRefs(refs), func(r pack.Ref) bool { return r.Key.Generation > v.s.ownership.Generation() })
	var mu sync.Mutex
	loads, ctx := errgroup.WithContext(ctx)
	loads.SetLimit(auditRequests)
	for _, ref := range refs {
		loads.Go(func() error {
			entries, _, err := v.from.packs.RecoverDirectory(ctx, ref)
			if err != nil {
				return fmt.Errorf("pack %s may hold archived records of %s; make it readable; only if it is damaged and has no sound copy, remove it to give up its records: %w", ref.Key, shard, err)
			}
			mu.Lock()
			defer mu.Unlock()
			if findRef(root.Packs, ref.Key) == nil && (root.Knows(ref.Key) || ref.Key.Generation < root.Generation) {
				v.spare = append(v.spare, pack.Of(entries, shard)...)
			} else {
				p.Entries = append(p.Entries, pack.Of(entries, shard)...)
			}
			return nil
		})
	}
	err = loads.Wait()
	p.sort()
	return p, err
}
