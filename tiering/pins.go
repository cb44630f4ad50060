package tiering

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
)

// Pin is a manifest that a snapshot keeps, with all that it names. If the mark has a slice, the
// pin also keeps the stored manifest that the slice follows.
type Pin struct {
	Shard meta.ShardID
	ID    ManifestID
}

// Protection tells which garbage must stay because a snapshot or a running reader needs
// it. It reads a pinned manifest only when that manifest could name the object in
// question. It is not safe for concurrent use.
type Protection struct {
	s       *Store
	pins    []Pin
	loaded  map[Pin]*Manifest
	indexes map[*Manifest]map[string]bool
	readers map[meta.ShardID][]*Manifest
}

// Protection returns the protection by the given pins and by this store's readers. The
// pins must have been read after the objects in question were known to be garbage.
func (s *Store) Protection(pins []Pin) *Protection {
	return &Protection{
		s: s, pins: pins, loaded: map[Pin]*Manifest{},
		indexes: map[*Manifest]map[string]bool{}, readers: map[meta.ShardID][]*Manifest{},
	}
}

// Pinned reports whether a snapshot keeps the object. A pinned manifest that is missing
// or damaged is a [meta.ErrCorrupt], because it may name the object.
func (p *Protection) Pinned(ctx context.Context, key string) (bool, error) {
	if len(p.pins) == 0 {
		return false, nil
	}
	o, ok := parseObjectKey(key)
	if !ok {
		return false, nil
	}
	if o.kind == GarbageManifest && slices.Contains(p.pins, Pin{o.shard, o.since}) {
		return true, nil
	}
	for _, pin := range slices.Backward(p.pins) { // The newest snapshot is the likeliest to name it.
		if pin.Shard != o.shard || older(pin.ID, o.since) {
			continue
		}
		named, err := p.pinNames(ctx, pin, o)
		if missingOrCorrupt(err) && o.kind == GarbageManifest && !p.s.ownership.HasPacks() {
			continue // Only a slice could need another manifest.
		}
		if missingOrCorrupt(err) {
			err = meta.Errorf(meta.ErrCorrupt, "a snapshot needs manifest %s, so no segment that it may reference is deleted; restore the manifest or delete the snapshot: %w", ManifestKey(pin.Shard, pin.ID), err)
		}
		if named || err != nil {
			return named, err
		}
	}
	return false, nil
}

func (p *Protection) pinNames(ctx context.Context, pin Pin, o objectKey) (bool, error) {
	if p.loaded[pin] == nil {
		m, err := p.s.LoadManifest(ctx, pin.Shard, pin.ID)
		if err != nil {
			return false, err
		}
		p.loaded[pin] = m
	}
	if o.kind == GarbageManifest {
		return p.loaded[pin].StoredID() == o.since, nil
	}
	return p.names(ctx, p.loaded[pin], o)
}

// Read reports whether a running reader of this store may still read the object.
func (p *Protection) Read(ctx context.Context, key string) (bool, error) {
	o, ok := parseObjectKey(key)
	if !ok || o.kind == GarbageManifest {
		return false, nil
	}
	manifests, known := p.readers[o.shard]
	if !known {
		manifests = p.s.reading(o.shard)
		p.readers[o.shard] = manifests
	}
	for _, m := range manifests {
		named, err := p.names(ctx, m, o)
		if named || missing(err) { // Without its index object, the reader's manifest may name anything.
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

func (p *Protection) names(ctx context.Context, m *Manifest, o objectKey) (bool, error) {
	if o.kind == GarbageSegment {
		return p.s.names(ctx, m, o.key, o.since.Mark)
	}
	if p.indexes[m] == nil {
		keys := map[string]bool{}
		if err := p.s.listNames(ctx, m.Older, keys); err != nil {
			return false, err
		}
		p.indexes[m] = keys
	}
	return p.indexes[m][o.key], nil
}

// reading returns the manifests that running readers of a shard use.
func (s *Store) reading(shard meta.ShardID) []*Manifest {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*Manifest
	for r := range s.readers {
		if m := r.m.Load(); m != nil && m.Shard == shard && !slices.Contains(out, m) {
			out = append(out, m)
		}
	}
	return out
}

// objectKey is a parsed key of a segment, an index object or a manifest.
type objectKey struct {
	key   string
	kind  GarbageKind
	shard meta.ShardID
	since ManifestID // no older manifest names the object; for a segment, Mark is its first LSN
}

func parseObjectKey(key string) (objectKey, bool) {
	if k, err := ParseSegmentKey(key); err == nil {
		return objectKey{key, GarbageSegment, k.Shard, ManifestID{k.Lineage, k.Base}}, true
	}
	f, err := parseManifestKey(key)
	if f.Depth >= 0 {
		return objectKey{key, GarbageIndex, f.Shard, f.ID}, err == nil
	}
	return objectKey{key, GarbageManifest, f.Shard, f.ID}, err == nil
}

// missingOrCorrupt reports whether an error says that an object is missing or damaged.
func missingOrCorrupt(err error) bool { return missing(err) || errors.Is(err, meta.ErrCorrupt) }
