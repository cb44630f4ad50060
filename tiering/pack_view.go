package tiering

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
	"github.com/varve-io/varve/tiering/pack"
)

const (
	// refreshAttempts bounds how often a refresh or a search starts again because the root changed.
	refreshAttempts = 4
	// maxOwnUploads bounds the packs that a store adds to its view between two refreshes.
	maxOwnUploads = 1024
)

// packView is a root and the uploaded packs that it has not indexed. It is immutable.
//
// A view never says anything false, however old it is: it can only lack slices, or name objects
// that have been deleted. So it does not expire, and is refreshed when a search fails.
type packView struct {
	refresh uint64      // the number of the refresh that made it
	id      pack.RootID // the newest published root; zero if there is none
	root    *pack.Root  // that root, or an earlier one if it is damaged; empty if none is readable
	rootErr error       // why no root is readable
	sound   bool        // root is the one that id names
	uploads []*uploadedPack
	own     int // how many of the uploads were added since the refresh
}

// packViews holds a store's view of the shared objects.
type packViews struct {
	current    atomic.Pointer[packView] // nil until the first search
	refreshes  atomic.Uint64            // how many refreshes have begun
	refreshing chan struct{}            // holds a token while one runs
}

// freshView returns a view that was read from the bucket after the call began. Concurrent callers
// share one refresh.
func (s *Store) freshView(ctx context.Context) (*packView, error) {
	return viewAfter(ctx, s, s.packs.refreshes.Load())
}

// anyView returns the current view, however old it is. It reads the bucket only if there is none.
func anyView(ctx context.Context, s *Store) (*packView, error) {
	if v := s.packs.current.Load(); v != nil {
		return v, nil
	}
	return viewAfter(ctx, s, 0)
}

// viewAfter returns the view of a refresh whose number is above begun.
func viewAfter(ctx context.Context, s *Store, begun uint64) (*packView, error) {
	select {
	case s.packs.refreshing <- struct{}{}:
		defer func() { <-s.packs.refreshing }()
	case <-ctx.Done():
		return nil, meta.Errorf(meta.ErrUnavailable, "wait for the list of packs: %w", context.Cause(ctx))
	}
	old := s.packs.current.Load()
	if old != nil && old.refresh > begun {
		return old, nil
	}
	v := &packView{refresh: s.packs.refreshes.Add(1), root: new(pack.Root)}
	if old != nil {
		v.id, v.root, v.sound = old.id, old.root, old.sound
	}
	ctx, cancel := stall.WithTimeout(ctx, s.opt.FetchFor)
	defer cancel()
	listed, err := s.readView(ctx, v)
	if err != nil {
		return nil, err
	}
	for {
		v.uploads = v.waiting(listed, old)
		if s.packs.current.CompareAndSwap(old, v) {
			if old != nil && old.root != v.root {
				forgetDirectories(s, old.uploadKeys())
			}
			return v, nil
		}
		old = s.packs.current.Load() // This store has uploaded a pack meanwhile.
	}
}

// uploadKeys returns the set of the view's uploads. The view may be nil.
func (v *packView) uploadKeys() map[pack.Key]bool {
	keys := map[pack.Key]bool{}
	if v != nil {
		for _, u := range v.uploads {
			keys[u.Key] = true
		}
	}
	return keys
}

// forgetIndexed evicts the directories that the compactor has read to make a root.
func forgetIndexed(s *Store, root *pack.Root) {
	keys := map[pack.Key]bool{}
	for _, ref := range root.Packs {
		keys[ref.Key] = true
	}
	for _, key := range root.Delete {
		keys[key] = true
	}
	forgetDirectories(s, keys)
}

// forgetDirectories evicts the directories of uploads, except those that a search of the current view would read again.
func forgetDirectories(s *Store, keys map[pack.Key]bool) {
	searched := s.packs.current.Load().uploadKeys()
	for key := range keys {
		if key.Kind == pack.Uploaded && !searched[key] {
			s.cache.Forget(directoryKey(key))
		}
	}
}

// readView brings a view's root up to date, and lists the uploads of its generation.
//
// A pack can be indexed and deleted at any time, so the listing is complete only if the root is
// still the newest one afterwards. Roots are deleted oldest first. A root is therefore the newest
// if its successor is absent and it is itself present after that.
func (s *Store) readView(ctx context.Context, v *packView) ([]pack.Ref, error) {
	list := !v.sound || v.id.Generation != s.Generation()
	for range refreshAttempts {
		id, err := s.newestRoot(ctx, v.id, list)
		if err != nil {
			return nil, err
		}
		if id.Number == 0 {
			*v = packView{refresh: v.refresh, root: new(pack.Root)}
			return nil, nil
		}
		if id != v.id || !v.sound {
			err = s.readRoot(ctx, v, id)
		}
		if list = missing(err); list {
			continue
		}
		if err != nil {
			return nil, err
		}
		listed, err := s.ListPacks(ctx, pack.Prefix(id.Generation, pack.Uploaded))
		if err != nil {
			return nil, err
		}
		if v.id, err = s.lastRoot(ctx, id); err != nil {
			return nil, err
		}
		if v.id != id {
			v.sound = false
			continue
		}
		if present, err := s.HasRoot(ctx, id); present || err != nil {
			return listed, err
		}
		list = true
	}
	return nil, meta.Errorf(meta.ErrUnavailable, "the newest root in %s keeps changing, or its listing is out of date; try again", s.bucket.Location())
}

// newestRoot returns the id of the root to try. That is the known one, unless list is set.
// Generations above the store's own belong to a cluster that has replaced it.
func (s *Store) newestRoot(ctx context.Context, known pack.RootID, list bool) (id pack.RootID, err error) {
	if !list {
		return known, nil
	}
	// The marker precedes the first pack, and asking for it costs less than a listing. A later
	// generation may have inherited packs before it has a marker. The first look lists all the same,
	// because the marker may be lost.
	if known.Number == 0 && s.Generation() == 1 && !s.HasPacks() && s.packs.current.Load() != nil {
		if marked, err := s.hasObject(ctx, MarkerKey(1)); !marked {
			return id, err
		}
		s.sawMarker(1)
	}
	ids, err := s.ListRoots(ctx)
	if err != nil {
		return id, err
	}
	generation := s.Generation()
	if generation == 0 {
		generation = math.MaxUint32
	}
	for _, listed := range ids {
		if listed.Generation <= generation {
			id = listed
		}
	}
	if id.Compare(known) < 0 { // The listing may be stale.
		if present, err := s.HasRoot(ctx, known); present || err != nil {
			return known, err
		}
	}
	if id.Generation < generation && s.HasPacks() {
		if id, err = s.lastRoot(ctx, pack.RootID{Generation: generation}); err == nil && id.Number == 0 {
			err = meta.Errorf(meta.ErrUnavailable, "%s has the level marker of generation %d, but lists no root of it below %s", s.bucket.Location(), generation, pack.RootFolder)
			_ = s.damaged(&DamagedError{Key: pack.RootFolder, Err: err})
		}
	}
	return id, err
}

// lastRoot asks for a root's successors by key, and returns the last one that exists.
func (s *Store) lastRoot(ctx context.Context, id pack.RootID) (pack.RootID, error) {
	for {
		next := pack.RootID{Generation: id.Generation, Number: id.Number + 1}
		if present, err := s.HasRoot(ctx, next); !present {
			return id, err
		}
		id = next
	}
}

// readRoot loads a root into a view. In the place of a damaged one it takes its draft, or else its
// predecessor, whose objects are all kept for as long as the predecessor itself is.
func (s *Store) readRoot(ctx context.Context, v *packView, id pack.RootID) error {
	root, damage := s.LoadRoot(ctx, id)
	if damage != nil && !unreadableObject(damage) {
		return damage
	}
	v.id, v.root, v.rootErr, v.sound = id, root, nil, damage == nil
	if v.sound {
		return nil
	}
	if v.root = s.onlyDraft(ctx, id); v.root != nil {
		v.sound = true
		return nil
	}
	if id.Number > 1 {
		var err error
		if v.root, err = s.LoadRoot(ctx, pack.RootID{Generation: id.Generation, Number: id.Number - 1}); err == nil {
			return nil
		}
	}
	v.root, v.rootErr = new(pack.Root), damage
	return ctx.Err()
}

// onlyDraft returns the draft of a root, or nil. Only the catalog knows which of several was committed.
func (s *Store) onlyDraft(ctx context.Context, id pack.RootID) *pack.Root {
	drafts, err := s.ListPacks(ctx, pack.Prefix(id.Generation, pack.Draft)+meta.Hex(id.Number))
	if err != nil || len(drafts) != 1 {
		return nil
	}
	root, _ := s.LoadDraft(ctx, drafts[0].Key)
	return root
}

// waiting returns the listed packs that the view's root has not indexed. A pack of the old view
// that the listing omits is kept, unless enough roots have passed to index and forget it.
func (v *packView) waiting(listed []pack.Ref, old *packView) (uploads []*uploadedPack) {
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
func (s *Store) addUpload(ref pack.Ref, directory []pack.Entry) {
	if v := s.packs.current.Load(); v == nil || v.own >= maxOwnUploads {
		return
	}
	for i := range directory {
		e := &directory[i]
		e.Pack, e.Row = ref.Key, slices.Clone(e.Row) // The row aliases a mark, which can be large.
	}
	u := &uploadedPack{Ref: ref}
	u.learn(directory)
	s.cache.Put(directoryKey(ref.Key), entriesPiece(directory))
	for {
		old := s.packs.current.Load()
		if slices.ContainsFunc(old.uploads, func(o *uploadedPack) bool { return o.Key == u.Key }) {
			return
		}
		v := *old
		v.uploads, v.own = append(slices.Clip(old.uploads), u), old.own+1
		if s.packs.current.CompareAndSwap(old, &v) {
			return
		}
	}
}

// unreadableObject reports whether an error concerns one object that exists, and will persist
// until an operator acts.
func unreadableObject(err error) bool {
	return errors.Is(err, meta.ErrCorrupt) || errors.Is(err, bucket.ErrRefused) || errors.Is(err, ErrUnreadable)
}
