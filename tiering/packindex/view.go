package packindex

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/internal/stall"
	"github.com/varve-io/varve/tiering/pack"
)

const (
	// refreshAttempts bounds how often a refresh or a search starts again because the root changed.
	refreshAttempts = 4
	// maxOwnUploads bounds the packs that a store adds to its view between two refreshes.
	maxOwnUploads = 1024
)

// View is a root and the uploaded packs that it has not indexed. It is immutable.
//
// A view never says anything false, however old it is: it can only lack slices, or name objects
// that have been deleted. So it does not expire, and is refreshed when a search fails.
type View struct {
	refresh uint64      // the number of the refresh that made it
	id      pack.RootID // the newest published root; zero if there is none
	root    *pack.Root  // that root, or an earlier one if it is damaged; empty if none is readable
	rootErr error       // why no root is readable
	sound   bool        // root is the one that id names
	uploads []*uploadedPack
	own     int // how many of the uploads were added since the refresh
}

// Root returns the view's root, which is empty if there is none or none is readable. It is read-only.
func (v *View) Root() *pack.Root { return v.root }

// Uploads returns the packs that the root has not indexed, and that may hold slices of a shard.
func (v *View) Uploads(shard meta.ShardID) (refs []pack.Ref) {
	for _, u := range v.uploads {
		if u.mayHold(shardHash(shard)) {
			refs = append(refs, u.Ref)
		}
	}
	return refs
}

// FreshView returns a view that was read from the bucket after the call began. Concurrent callers
// share one refresh.
func (x *Index) FreshView(ctx context.Context) (*View, error) {
	return x.viewAfter(ctx, x.refreshes.Load())
}

// anyView returns the current view, however old it is. It reads the bucket only if there is none.
func (x *Index) anyView(ctx context.Context) (*View, error) {
	if v := x.current.Load(); v != nil {
		return v, nil
	}
	return x.viewAfter(ctx, 0)
}

// viewAfter returns the view of a refresh whose number is above begun.
func (x *Index) viewAfter(ctx context.Context, begun uint64) (*View, error) {
	select {
	case x.refreshing <- struct{}{}:
		defer func() { <-x.refreshing }()
	case <-ctx.Done():
		return nil, meta.Errorf(meta.ErrUnavailable, "wait for the list of packs: %w", context.Cause(ctx))
	}
	old := x.current.Load()
	if old != nil && old.refresh > begun {
		return old, nil
	}
	v := &View{refresh: x.refreshes.Add(1), root: new(pack.Root)}
	if old != nil {
		v.id, v.root, v.sound = old.id, old.root, old.sound
	}
	ctx, cancel := stall.WithTimeout(ctx, x.opt.FetchFor)
	defer cancel()
	listed, err := x.readView(ctx, v)
	if err != nil {
		return nil, err
	}
	for {
		v.uploads = v.waiting(listed, old)
		if x.current.CompareAndSwap(old, v) {
			if old != nil && old.root != v.root {
				x.forgetDirectories(old.uploadKeys())
			}
			return v, nil
		}
		old = x.current.Load() // This store has uploaded a pack meanwhile.
	}
}

// uploadKeys returns the set of the view's uploads. The view may be nil.
func (v *View) uploadKeys() map[pack.Key]bool {
	keys := map[pack.Key]bool{}
	if v != nil {
		for _, u := range v.uploads {
			keys[u.Key] = true
		}
	}
	return keys
}

// forgetIndexed evicts the directories that the compactor has read to make a root.
func (x *Index) forgetIndexed(root *pack.Root) {
	keys := map[pack.Key]bool{}
	for _, ref := range root.Packs {
		keys[ref.Key] = true
	}
	for _, key := range root.Delete {
		keys[key] = true
	}
	x.forgetDirectories(keys)
}

// forgetDirectories evicts the directories of uploads, except those that a search of the current view would read again.
func (x *Index) forgetDirectories(keys map[pack.Key]bool) {
	searched := x.current.Load().uploadKeys()
	for key := range keys {
		if key.Kind == pack.Uploaded && !searched[key] {
			x.cache.Forget(directoryKey(key))
		}
	}
}

// readView brings a view's root up to date, and lists the uploads of its generation.
//
// A pack can be indexed and deleted at any time, so the listing is complete only if the root is
// still the newest one afterwards. Roots are deleted oldest first. A root is therefore the newest
// if its successor is absent and it is itself present after that.
func (x *Index) readView(ctx context.Context, v *View) ([]pack.Ref, error) {
	list := !v.sound || v.id.Generation != x.claim.Generation()
	for range refreshAttempts {
		id, err := x.newestRoot(ctx, v.id, list)
		if err != nil {
			return nil, err
		}
		if id.Number == 0 {
			*v = View{refresh: v.refresh, root: new(pack.Root)}
			return nil, nil
		}
		if id != v.id || !v.sound {
			err = x.readRoot(ctx, v, id)
		}
		if list = missing(err); list {
			continue
		}
		if err != nil {
			return nil, err
		}
		listed, err := x.ListPacks(ctx, pack.Prefix(id.Generation, pack.Uploaded))
		if err != nil {
			return nil, err
		}
		if v.id, err = x.lastRoot(ctx, id); err != nil {
			return nil, err
		}
		if v.id != id {
			v.sound = false
			continue
		}
		if present, err := x.HasRoot(ctx, id); present || err != nil {
			return listed, err
		}
		list = true
	}
	return nil, meta.Errorf(meta.ErrUnavailable, "the newest root in %s keeps changing, or its listing is out of date; try again", x.bucket.Location())
}

// newestRoot returns the id of the root to try. That is the known one, unless list is set.
// Generations above the store's own belong to a cluster that has replaced it.
func (x *Index) newestRoot(ctx context.Context, known pack.RootID, list bool) (id pack.RootID, err error) {
	if !list {
		return known, nil
	}
	// The marker precedes the first pack, and asking for it costs less than a listing. A later
	// generation may have inherited packs before it has a marker. The first look lists all the same,
	// because the marker may be lost.
	if known.Number == 0 && x.claim.Generation() == 1 && !x.claim.HasPacks() && x.current.Load() != nil {
		if marked, err := x.claim.FindMarker(ctx, 1); !marked {
			return id, err
		}
	}
	ids, err := x.ListRoots(ctx)
	if err != nil {
		return id, err
	}
	generation := x.claim.Generation()
	if generation == 0 {
		generation = math.MaxUint32
	}
	for _, listed := range ids {
		if listed.Generation <= generation {
			id = listed
		}
	}
	if id.Compare(known) < 0 { // The listing may be stale.
		if present, err := x.HasRoot(ctx, known); present || err != nil {
			return known, err
		}
	}
	if id.Generation < generation && x.claim.HasPacks() {
		if id, err = x.lastRoot(ctx, pack.RootID{Generation: generation}); err == nil && id.Number == 0 {
			err = meta.Errorf(meta.ErrUnavailable, "%s has the level marker of generation %d, but lists no root of it below %s", x.bucket.Location(), generation, pack.RootFolder)
			_ = x.objects.Damaged(pack.RootFolder, 0, 0, err)
		}
	}
	return id, err
}

// lastRoot asks for a root's successors by key, and returns the last one that exists.
func (x *Index) lastRoot(ctx context.Context, id pack.RootID) (pack.RootID, error) {
	for {
		next := pack.RootID{Generation: id.Generation, Number: id.Number + 1}
		if present, err := x.HasRoot(ctx, next); !present {
			return id, err
		}
		id = next
	}
}

// readRoot loads a root into a view. In the place of a damaged one it takes its draft, or else its
// predecessor, whose objects are all kept for as long as the predecessor itself is.
func (x *Index) readRoot(ctx context.Context, v *View, id pack.RootID) error {
	root, damage := x.LoadRoot(ctx, id)
	if damage != nil && !unreadableObject(damage) {
		return damage
	}
	v.id, v.root, v.rootErr, v.sound = id, root, nil, damage == nil
	if v.sound {
		return nil
	}
	if v.root = x.OnlyDraft(ctx, id); v.root != nil {
		v.sound = true
		return nil
	}
	if id.Number > 1 {
		var err error
		if v.root, err = x.LoadRoot(ctx, pack.RootID{Generation: id.Generation, Number: id.Number - 1}); err == nil {
			return nil
		}
	}
	v.root, v.rootErr = new(pack.Root), damage
	return ctx.Err()
}

// OnlyDraft returns the draft of a root, or nil. Only the catalog knows which of several was committed.
func (x *Index) OnlyDraft(ctx context.Context, id pack.RootID) *pack.Root {
	drafts, err := x.ListPacks(ctx, pack.Prefix(id.Generation, pack.Draft)+meta.Hex(id.Number))
	if err != nil || len(drafts) != 1 {
		return nil
	}
	root, _ := x.LoadDraft(ctx, drafts[0].Key)
	return root
}

// waiting returns the listed packs that the view's root has not indexed. A pack of the old view
// that the listing omits is kept, unless enough roots have passed to index and forget it.
func (v *View) waiting(listed []pack.Ref, old *View) (uploads []*uploadedPack) {
	known := map[pack.Key]*uploadedPack{}
	if old != nil {
		for _, u := range old.uploads {
			known[u.Key] = u
		}
	}
	for _, ref := range listed {
		u := known[ref.Key]
		if delete(known, ref.Key); u == nil || u.Size != ref.Size {
			u = &uploadedPack{Ref: ref}
		}
		uploads = append(uploads, u)
	}
	if old != nil && old.id.Generation == v.id.Generation && v.id.Number <= old.id.Number+1 {
		for _, u := range old.uploads {
			if known[u.Key] != nil && !u.gone.Load() {
				uploads = append(uploads, u)
			}
		}
	}
	return slices.DeleteFunc(uploads, func(u *uploadedPack) bool { return v.root.Knows(u.Key) })
}

// addUpload adds a pack that this store has uploaded to its view, so that reading it needs no
// refresh. A store that has never searched has no view, and keeps nothing.
func (x *Index) addUpload(ref pack.Ref, directory []pack.Entry) {
	if v := x.current.Load(); v == nil || v.own >= maxOwnUploads {
		return
	}
	for i := range directory {
		e := &directory[i]
		e.Pack, e.Row = ref.Key, slices.Clone(e.Row) // The row aliases a mark, which can be large.
	}
	u := &uploadedPack{Ref: ref}
	u.learn(directory)
	x.cache.Put(directoryKey(ref.Key), entriesPiece(directory))
	for {
		old := x.current.Load()
		if slices.ContainsFunc(old.uploads, func(o *uploadedPack) bool { return o.Key == u.Key }) {
			return
		}
		v := *old
		v.uploads, v.own = append(slices.Clip(old.uploads), u), old.own+1
		if x.current.CompareAndSwap(old, &v) {
			return
		}
	}
}

// unreadableObject reports whether an error concerns one object that exists, and will persist
// until an operator acts.
func unreadableObject(err error) bool {
	return errors.Is(err, meta.ErrCorrupt) || errors.Is(err, bucket.ErrRefused) || errors.Is(err, download.ErrUnreadable)
}
