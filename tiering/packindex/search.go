package packindex

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
)

// How long searches do not ask again for a directory that is damaged, or that the bucket refuses.
const (
	skipDamaged = time.Minute
	skipRefused = 5 * time.Second
)

// ErrNoSlice says that no known slice has what a search wants.
var ErrNoSlice = meta.Errorf(bucket.ErrNotExist, "no slice in the bucket holds it")

// ErrRefusedUpload says that a search failed, and that one of the unindexed packs was refused.
var ErrRefusedUpload = errors.New("a pack that is not indexed yet cannot be searched")

// uploadedPack is a pack that is not indexed yet. Its directory lives in the cache, which may
// evict it. Only a filter of four bytes for each slice is always kept.
type uploadedPack struct {
	pack.Ref
	shards  atomic.Pointer[[]uint32]    // the sorted hashes of its shards; nil until the directory is read
	failure atomic.Pointer[packFailure] // nil unless it was found damaged or refused
	gone    atomic.Bool                 // it was found missing
}

// packFailure is a failed read of a directory, and the entries that could be recovered.
type packFailure struct {
	until   time.Time
	entries []pack.Entry
	err     error // why the pack may have further slices; nil if all were recovered
}

// hides reports whether the pack may have slices of a shard that were not recovered. The recovered
// ones are the first in the pack, which is sorted by shard.
func (f *packFailure) hides(shard meta.ShardID) bool {
	n := len(f.entries)
	return f.err != nil && (n == 0 || f.entries[n-1].Shard.Compare(shard) <= 0)
}

// scannedPack is the result of [Index.ScanPack] in the cache.
type scannedPack struct {
	entries  []pack.Entry
	complete bool
}

func shardHash(id meta.ShardID) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(id.Stream.Namespace + "/" + id.Stream.Name)) // A hash never fails.
	return h.Sum32() + id.Shard
}

func (u *uploadedPack) learn(directory []pack.Entry) {
	hashes := make([]uint32, len(directory))
	for i := range directory {
		hashes[i] = shardHash(directory[i].Shard)
	}
	slices.Sort(hashes)
	u.shards.Store(&hashes)
}

func (u *uploadedPack) mayHold(hash uint32) bool {
	hashes := u.shards.Load()
	if hashes == nil {
		return true
	}
	_, found := slices.BinarySearch(*hashes, hash)
	return found
}

// directory returns the entries of an uploaded pack. If its directory is damaged they are those
// that its slices' own headers yield. The failure is nil unless it is damaged or refused.
func (x *Index) directory(ctx context.Context, u *uploadedPack) ([]pack.Entry, *packFailure, error) {
	now := x.opt.Now()
	if f := u.failure.Load(); f != nil && now.Before(f.until) {
		return f.entries, f, nil
	}
	entries, err := x.LoadDirectory(ctx, u.Ref)
	if err == nil && u.shards.Load() == nil {
		u.learn(entries)
	}
	if !unreadableObject(err) {
		return entries, nil, err
	}
	f := &packFailure{until: now.Add(skipDamaged), err: err}
	if errors.Is(err, meta.ErrCorrupt) {
		// Concurrent searches share the download. The key changes so that a repair is noticed.
		key := download.CacheKey{Object: u.Key.String(), At: -2 - now.UnixNano()/int64(skipDamaged)}
		p, _, err := x.cache.Get(ctx, key, func(ctx context.Context) (download.Piece, error) {
			entries, complete, err := x.ScanPack(ctx, u.Ref)
			return download.Piece{Decoded: scannedPack{entries, complete}, Cost: entriesPiece(entries).Cost}, err
		})
		switch scanned, _ := p.Decoded.(scannedPack); {
		case unreadableObject(err):
			f.err = err
		case err != nil:
			return nil, nil, err
		case scanned.complete:
			f.entries, f.err = scanned.entries, nil
		default:
			f.entries = scanned.entries
		}
	}
	if errors.Is(f.err, bucket.ErrRefused) {
		f.until = x.opt.Now().Add(skipRefused)
	}
	u.failure.Store(f)
	return f.entries, f, nil
}

// completeness says what a search does about an unindexed pack that hides slices.
type completeness bool

const (
	readableSlices completeness = false // It leaves them out.
	allSlices      completeness = true  // It fails.
)

// uploadedEntries returns a shard's entries in the view's unindexed packs. Gone says that one of
// those packs no longer exists. The entries of the readable packs are returned even with an error,
// which is a [bucket.ErrRefused] only if nothing else has failed or all slices are wanted.
func (x *Index) uploadedEntries(ctx context.Context, v *View, shard meta.ShardID, want completeness) (_ []pack.Entry, gone bool, err error) {
	hash := shardHash(shard)
	var packs []*uploadedPack
	for _, u := range v.uploads {
		if u.mayHold(hash) {
			packs = append(packs, u)
		}
	}
	found := make([][]pack.Entry, len(packs))
	var vanished atomic.Bool
	var refusal atomic.Pointer[error]
	var loads errgroup.Group
	loads.SetLimit(x.opt.Parallel)
	for i, u := range packs {
		load := func() error {
			entries, failure, err := x.directory(ctx, u)
			found[i] = slices.Clone(pack.Of(entries, shard)) // A copy lets the cache evict the directory.
			if u.gone.Store(missing(err)); missing(err) {
				vanished.Store(true)
				return nil
			}
			if failure == nil || !failure.hides(shard) {
				return err
			}
			if want == allSlices {
				return fmt.Errorf("pack %s may hold archived records of %s; make it readable; only if it is damaged and has no sound copy, remove it to give up its records: %w", u.Key, shard, failure.err)
			}
			if errors.Is(failure.err, bucket.ErrRefused) {
				refusal.Store(&failure.err)
			}
			return nil
		}
		if !x.cache.Has(directoryKey(u.Key)) {
			loads.Go(load)
		} else if failed := load(); err == nil {
			err = failed
		}
	}
	if failed := loads.Wait(); err == nil {
		err = failed
	}
	if refused := refusal.Load(); err == nil && refused != nil {
		err = *refused
	}
	return slices.Concat(found...), vanished.Load(), err
}

// Slices returns all entries of a shard, sorted, from a view of the bucket that is read during the
// call. They include duplicates, trimmed slices and other lineages. A pack that is damaged or
// refused is left out; an index part or root that is so is an error.
//
// Concurrent calls share their requests. A bucket without packs costs one request.
func (x *Index) Slices(ctx context.Context, shard meta.ShardID) ([]pack.Entry, error) {
	return x.findSlices(ctx, shard, readableSlices)
}

// CompleteSlices is [Index.Slices] for callers that give up whatever it does not return. It fails if
// an unindexed pack that is refused or damaged may hold a slice of the shard.
func (x *Index) CompleteSlices(ctx context.Context, shard meta.ShardID) ([]pack.Entry, error) {
	return x.findSlices(ctx, shard, allSlices)
}

func (x *Index) findSlices(ctx context.Context, shard meta.ShardID, want completeness) ([]pack.Entry, error) {
	if x.fixed != nil {
		return slices.Clone(x.fixed(shard)), nil
	}
	var previous *View
	for attempt := 1; ; attempt++ {
		v, err := x.FreshView(ctx)
		if err != nil {
			return nil, err
		}
		indexed, indexErr := x.IndexedEntries(ctx, v, shard)
		uploaded, gone, err := x.uploadedEntries(ctx, v, shard, want)
		if want == readableSlices && errors.Is(err, bucket.ErrRefused) {
			err = nil
		}
		if (gone || missing(indexErr)) && (previous == nil || previous.id != v.id) {
			if previous = v; attempt < refreshAttempts {
				continue
			}
			err = meta.Errorf(meta.ErrUnavailable, "the packs of %s are being rewritten; try again", shard)
		}
		if err = errors.Join(x.lostPart(v, shard, indexErr), err); err != nil {
			return nil, err
		}
		entries := slices.Concat(indexed, uploaded)
		pack.Sort(entries)
		return entries, nil
	}
}

// IndexedEntries returns a shard's entries in the index of a view's root. They are read-only.
func (x *Index) IndexedEntries(ctx context.Context, v *View, shard meta.ShardID) ([]pack.Entry, error) {
	if v.rootErr != nil {
		return nil, v.rootErr
	}
	return x.indexEntries(ctx, v.root, shard)
}

// lostPart turns the absence of a current index part into a corruption. It must not look like the
// absence of a slice, which callers take to mean that the slice was superseded.
func (x *Index) lostPart(v *View, shard meta.ShardID, err error) error {
	if !missing(err) {
		return err
	}
	cause := meta.Errorf(meta.ErrCorrupt, "it is missing from %s, although root %s references it", x.bucket.Location(), v.root.Published())
	return x.objects.Damaged(v.root.PartOf(shard).Key.String(), 0, 0, cause)
}

// Unusable reports whether other entries of the shard might succeed where these have failed.
func Unusable(err error) bool { return missing(err) || unreadableObject(err) }

// Search calls use with more and more of a shard's entries, for as long as its error is unusable:
// with those of the index, with those of the unindexed packs too, and then with the same of a fresh
// view. Use returns ErrNoSlice if the entries lack what it wants. It may keep and change the slice.
func (x *Index) Search(ctx context.Context, shard meta.ShardID, use func([]pack.Entry) error) (err error) {
	if x.fixed != nil {
		return use(slices.Clone(x.fixed(shard)))
	}
	if v := x.current.Load(); v != nil {
		if done, _, err := x.searchView(ctx, v, shard, use); done {
			return err
		}
	}
	var previous *View
	for range refreshAttempts {
		v, err := x.FreshView(ctx)
		if err != nil {
			return err
		}
		done, stale, err := x.searchView(ctx, v, shard, use)
		if done {
			return err
		}
		if !stale || previous != nil && previous.id == v.id {
			if part, ok := errors.AsType[*partError](err); ok {
				return x.lostPart(v, shard, part.err)
			}
			return err
		}
		previous = v
	}
	return meta.Errorf(meta.ErrUnavailable, "the packs of %s are being rewritten; try again", shard)
}

// SearchKnown is [Index.Search] in the current view alone, however old that is. It finds nothing
// after [Index.Restrict].
func (x *Index) SearchKnown(ctx context.Context, shard meta.ShardID, use func([]pack.Entry) error) error {
	if x.fixed != nil {
		return ErrNoSlice
	}
	v, err := x.anyView(ctx)
	if err != nil {
		return err
	}
	_, _, err = x.searchView(ctx, v, shard, use)
	return err
}

// partError says that a search failed, and that the index could not be read.
type partError struct{ err error }

func (e *partError) Error() string { return e.err.Error() }

// searchView is one round of search. Done says that no other view would help. Stale says that an
// object of the view is missing, which a newer root would explain.
func (x *Index) searchView(ctx context.Context, v *View, shard meta.ShardID, use func([]pack.Entry) error) (done, stale bool, err error) {
	indexed, indexErr := x.IndexedEntries(ctx, v, shard)
	if indexErr != nil && !Unusable(indexErr) {
		return true, false, indexErr
	}
	if err = use(slices.Clone(indexed)); !Unusable(err) {
		return true, false, err
	}
	uploaded, gone, uploadErr := x.uploadedEntries(ctx, v, shard, readableSlices)
	if len(uploaded) > 0 {
		if err = use(slices.Concat(indexed, uploaded)); !Unusable(err) {
			return true, false, err
		}
	}
	absent := errors.Is(err, ErrNoSlice)
	stale = gone || missing(indexErr) || missing(err) && !absent
	switch {
	case uploadErr != nil && !errors.Is(uploadErr, bucket.ErrRefused):
		return true, false, uploadErr
	case indexErr != nil && absent:
		err = &partError{indexErr}
	case uploadErr != nil && absent:
		err = fmt.Errorf("%w: %w", ErrRefusedUpload, uploadErr)
	}
	return false, stale, err
}
