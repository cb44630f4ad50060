package tiering

import (
	"context"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
)

// GarbageKind is the kind of an object that is garbage.
type GarbageKind uint8

// The kinds of objects that a live shard leaves behind.
const (
	GarbageSegment GarbageKind = iota
	GarbageIndex
	GarbageManifest
)

// Garbage is an object that no current or future manifest of its shard needs. Before it
// is deleted, the caller must check the [Protection], wait for the grace and ask a [Verifier].
type Garbage struct {
	Key     string
	Kind    GarbageKind
	Lineage meta.Lineage // in which the object was written
	// Manifest is the newest manifest known to name the object, or zero. For a
	// manifest it is the manifest itself.
	Manifest ManifestID
	// GivenUp is true for an upload that no manifest has ever named.
	GivenUp bool
}

// NeedsGrace reports whether a reader on another broker may still be reading the object.
func (g Garbage) NeedsGrace() bool { return g.Kind != GarbageManifest && !g.GivenUp }

// Deletable reports whether a shard in the given lineage may delete the object. Objects of
// another lineage need an operator's word: see [SweepRequest.Nobodys].
func (g Garbage) Deletable(own, nobodys meta.Lineage) bool {
	return g.Lineage == own || g.Lineage < min(own, nobodys)
}

// Findings is garbage of one shard, with the manifests that prove it.
type Findings struct {
	Garbage []Garbage
	// Newest is the manifest against which the garbage was judged, and Previous is its
	// parent. These two manifests are kept.
	Newest, Previous ManifestID
	// Base takes the place of Newest while the shard's manifest object is that of an earlier lineage.
	Base ManifestID
}

// Blocks reports whether an index object has to stay because the previous manifest names it.
func (f Findings) Blocks(g Garbage) bool {
	return g.Kind == GarbageIndex && !g.Manifest.IsZero() && g.Manifest == f.Previous
}

// Retired returns the garbage that a newly written manifest leaves: the segments and index
// objects that its parent names and it does not, and the parent's parent. It lists nothing,
// and reads only the index objects in which the two manifests differ.
func (s *Store) Retired(ctx context.Context, parent, next *Manifest) (Findings, error) {
	found := Findings{Newest: next.ID(), Previous: next.Parent}
	parent, err := s.storedOf(ctx, parent)
	if err != nil {
		return Findings{}, err
	}
	if parent == nil {
		return found, nil
	}
	err = s.diff(ctx, parent, next, func(k SegmentKey) error {
		found.Garbage = append(found.Garbage, Garbage{Key: k.String(), Lineage: k.Lineage, Manifest: parent.ID()})
		return nil
	})
	if err != nil {
		return Findings{}, err
	}
	if !slices.Equal(parent.Older, next.Older) {
		before, after := map[string]bool{}, map[string]bool{}
		if err := s.listNames(ctx, next.Older, after); err != nil {
			return Findings{}, err
		}
		if err := s.listNames(ctx, parent.Older, before); err != nil {
			return Findings{}, err
		}
		for key := range before {
			if f, err := parseManifestKey(key); err == nil && !after[key] && f.Shard == next.Shard {
				found.Garbage = append(found.Garbage, Garbage{Key: key, Kind: GarbageIndex, Lineage: f.ID.Lineage, Manifest: parent.ID()})
			}
		}
	}
	if id := parent.Parent; !id.IsZero() {
		found.Garbage = append(found.Garbage, superseded(next.Shard, id))
	}
	return found, nil
}

func superseded(shard meta.ShardID, id ManifestID) Garbage {
	return Garbage{Key: ManifestKey(shard, id), Kind: GarbageManifest, Lineage: id.Lineage, Manifest: id}
}

// GivenUp returns the keys of uploads that were given up and have not been deleted. An
// upload with a fixed [Sealed.ID] may have succeeded since, so only
// [Store.FindGarbage] can tell whether such an object is garbage.
func (s *Store) GivenUp() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.givenUp))
}

func (s *Store) wasGivenUp(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.givenUp[key]
	return ok
}

func older(a, b ManifestID) bool {
	return a.Lineage < b.Lineage || a.Lineage == b.Lineage && a.Mark < b.Mark
}

// names reports whether a manifest lists a segment that starts at that LSN under
// that key, at or above its start offset. Where segments overlap, several cover it.
func (s *Store) names(ctx context.Context, m *Manifest, key string, base meta.LSN) (named bool, err error) {
	if base >= m.ArchivedEnd {
		return false, nil
	}
	err = s.from(ctx, m, aboveLSN(base), func(ref *meta.SegmentRef) (more bool) {
		same := ref.Key == key || standsFor(ref, base)
		named = same && m.live(ref.NextOffset)
		return !same && ref.FirstLSN <= base
	})
	return named, err
}

// listNames adds the keys of the given index objects, and of all below them, to a set.
func (s *Store) listNames(ctx context.Context, refs []IndexRef, into map[string]bool) error {
	for i := range refs {
		into[refs[i].Key] = true
		if refs[i].Depth == 0 {
			continue
		}
		x, err := s.list(ctx, &refs[i])
		if err == nil {
			err = s.listNames(ctx, x.Indexes, into)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// diff yields the segments that are live in the older manifest and not in the newer one.
// An unreadable index object of the older manifest is skipped, which only yields less.
// One of the newer manifest is an error.
func (s *Store) diff(ctx context.Context, older, newer *Manifest, yield func(SegmentKey) error) error {
	shared := make(map[string]bool, len(newer.Older))
	for i := range newer.Older {
		shared[newer.Older[i].Key] = true
	}
	var walk func([]IndexRef, []meta.SegmentRef) error
	walk = func(indexes []IndexRef, segments []meta.SegmentRef) error {
		for i := range indexes {
			r := &indexes[i]
			if shared[r.Key] && newer.live(r.FirstOffset+1) || !older.live(r.NextOffset) {
				continue // All of it is live in the newer manifest too, or none in the older.
			}
			x, err := s.list(ctx, r)
			if missingOrCorrupt(err) {
				continue
			}
			if err == nil {
				err = walk(x.Indexes, x.Segments)
			}
			if err != nil {
				return err
			}
		}
		for i := range segments {
			r := &segments[i]
			if !older.live(r.NextOffset) {
				continue
			}
			named, err := s.names(ctx, newer, r.Key, r.FirstLSN)
			if err != nil {
				return err
			}
			if named {
				continue
			}
			if k, err := ParseSegmentKey(r.Key); err == nil && k.Shard == older.Shard {
				if err := yield(k); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return walk(older.Older, older.Segments)
}
