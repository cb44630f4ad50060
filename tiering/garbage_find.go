package tiering

import (
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/internal/stall"
)

const (
	defaultLimit = 10_000 // keys of one page
	maxReported  = 100    // unknown keys in a result
	maxOld       = 16     // older manifests that are read, and held in memory, at once
)

// FindGarbage lists a shard's objects and returns those that the log proves to be garbage:
//
//   - a segment that no manifest or mark names, if its epoch is over or this store gave it
//     up ([Store.UploadSegment], [Store.GiveUp]);
//   - a segment or index object that an older manifest names and the newest does not;
//   - a manifest that is older than the newest two;
//   - an object of an inherited lineage that the newest manifest does not name.
//
// The listing only proposes candidates, so one that omits keys finds less garbage and
// never more. If the bucket lacks the authority's manifest, or an index object of it, the
// error is a [bucket.ErrNotExist]. Objects that a snapshot pins, objects of other lineages
// and unknown keys are counted in the result and not returned. It deletes nothing.
func (s *Store) FindGarbage(ctx context.Context, req SweepRequest) (Findings, SweepResult, error) {
	if req.Limit <= 0 {
		req.Limit = defaultLimit
	}
	f := &finder{s: s, req: req, retired: map[string]ManifestID{}}
	if err := f.run(ctx); err != nil {
		return Findings{}, f.out, err
	}
	return f.found, f.out, nil
}

// finder is one call of [Store.FindGarbage].
type finder struct {
	s    *Store
	req  SweepRequest
	auth Authority
	keep *Protection

	current   []*Manifest           // the authority's, and a later one if the bucket has it
	manifests []ManifestID          // as listed
	indexes   []string              // as listed
	retired   map[string]ManifestID // what older manifests name, with the newest that does

	found Findings
	out   SweepResult
}

func (f *finder) run(ctx context.Context) error {
	segments, after, err := f.s.listKeys(ctx, segmentPrefix(f.req.Shard), f.req.After, f.req.Limit)
	if err != nil {
		return err
	}
	f.out.Listed = len(segments)
	last := after == ""
	if f.auth, err = f.req.Authority(ctx); err != nil {
		return err
	}
	m := f.auth.Manifest
	if m != nil && (m.Shard != f.req.Shard || m.Lineage > f.req.Lineage) {
		return meta.Invalidf("garbage collection of %s in lineage %s: got manifest %s", f.req.Shard, meta.Hex(f.req.Lineage), m.Key())
	}
	if m, err = f.s.storedOf(ctx, m); err != nil {
		return err
	}
	f.auth.Manifest, f.keep = m, f.s.Protection(f.auth.Pins)
	if err := f.listManifests(ctx, last); err != nil {
		return err
	}
	if err := f.loadCurrent(ctx); err != nil {
		return err
	}
	var old []ManifestID
	if m != nil && m.Lineage == f.req.Lineage { // A base from an earlier lineage retires nothing.
		f.found.Newest, f.found.Previous = m.ID(), m.Parent
		old, err = f.readOlder(ctx)
	} else {
		if m != nil {
			f.found.Base = m.ID()
		}
		old, err = f.inheritedManifests(ctx)
	}
	if err != nil {
		return err
	}
	for _, key := range segments {
		if err := f.segment(ctx, key); err != nil {
			return err
		}
		delete(f.retired, key)
	}
	if last && (!f.found.Newest.IsZero() || f.req.Nobodys > 0) {
		err = f.rest(ctx, old)
	}
	if err == nil {
		f.out.After = after
	}
	return err
}

// listKeys returns up to limit keys, and the key to resume after if there may be more.
func (s *Store) listKeys(ctx context.Context, prefix, after string, limit int) (keys []string, resume string, err error) {
	ctx, cancel := stall.WithTimeout(ctx, s.opt.FetchFor)
	defer cancel()
	for info, err := range s.bucket.List(ctx, prefix, after) {
		if err != nil {
			return nil, "", err
		}
		if keys = append(keys, info.Key); len(keys) == limit {
			return keys, info.Key, nil
		}
	}
	return keys, "", nil
}

// listManifests lists the shard's manifest folder. Its keys are counted with the last page.
func (f *finder) listManifests(ctx context.Context, count bool) error {
	keys, _, err := f.s.listKeys(ctx, manifestPrefix(f.req.Shard), "", 0)
	for _, key := range keys {
		switch file, err := parseManifestKey(key); {
		case err == nil && file.Depth < 0:
			f.manifests = append(f.manifests, file.ID)
		case err == nil:
			f.indexes = append(f.indexes, key)
		case count:
			f.out.unknown(f.s, key)
		}
	}
	if count {
		f.out.Listed += len(keys)
	}
	return err
}

// loadCurrent collects the manifests whose objects stay. A later manifest than the
// authority's counts too, because only a committed mark gets a manifest.
func (f *finder) loadCurrent(ctx context.Context) error {
	var known, latest ManifestID
	if m := f.auth.Manifest; m != nil {
		f.current, known = append(f.current, m), m.ID()
	}
	for _, id := range f.manifests {
		if id.Lineage == f.req.Lineage && older(known, id) && older(latest, id) {
			latest = id
		}
	}
	if !latest.IsZero() {
		m, err := f.s.LoadStored(ctx, f.req.Shard, latest)
		if missing(err) {
			return meta.Errorf(meta.ErrUnavailable, "manifest %s is listed but is not in the bucket", ManifestKey(f.req.Shard, latest))
		}
		f.current = append(f.current, m)
		return err
	}
	if known.IsZero() || slices.Contains(f.manifests, known) {
		return nil
	}
	return f.s.CheckManifest(ctx, f.req.Shard, known)
}

// CheckManifest asks the bucket for a manifest by name. A missing one is a [bucket.ErrNotExist].
func (s *Store) CheckManifest(ctx context.Context, shard meta.ShardID, id ManifestID) error {
	ctx, cancel := context.WithTimeout(ctx, s.opt.GetTimeout)
	defer cancel()
	_, err := s.bucket.Head(ctx, ManifestKey(shard, id))
	return err
}

// readOlder records what the manifests before the authority's name, and returns those
// that no snapshot pins, oldest first.
func (f *finder) readOlder(ctx context.Context) ([]ManifestID, error) {
	m := f.auth.Manifest
	ids := f.manifests
	if !m.Parent.IsZero() && !slices.Contains(ids, m.Parent) {
		ids = append(ids, m.Parent)
	}
	var failed error
	ids = slices.DeleteFunc(ids, func(id ManifestID) bool {
		if failed != nil || !older(id, m.ID()) || !superseded(m.Shard, id).Deletable(f.req.Lineage, f.req.Nobodys) {
			return true
		}
		var pinned bool // A snapshot may name a slice whose segments this manifest lists.
		if pinned, failed = f.keep.Pinned(ctx, ManifestKey(m.Shard, id)); pinned {
			f.out.Kept++
		}
		return pinned
	})
	if failed != nil {
		return nil, failed
	}
	for chunk := range slices.Chunk(ids, maxOld) {
		loaded := make([]*Manifest, len(chunk))
		var loading errgroup.Group
		for i, id := range chunk {
			loading.Go(func() (err error) {
				if loaded[i], err = f.s.LoadStored(ctx, m.Shard, id); missingOrCorrupt(err) {
					return nil // It is superseded, so this only finds less garbage.
				}
				return err
			})
		}
		if err := loading.Wait(); err != nil {
			return nil, err
		}
		for _, x := range loaded {
			if err := f.noteRetired(ctx, x); err != nil {
				return nil, err
			}
		}
	}
	return ids, nil
}

// inheritedManifests returns the manifests of inherited lineages that neither the shard nor a snapshot needs.
// A restore has discarded them, or their cluster had not deleted them yet.
func (f *finder) inheritedManifests(ctx context.Context) (ids []ManifestID, _ error) {
	for _, id := range f.manifests {
		needed := slices.ContainsFunc(f.current, func(m *Manifest) bool { return id == m.ID() || id == m.Parent })
		if needed || id.Lineage >= min(f.req.Lineage, f.req.Nobodys) {
			continue
		}
		pinned, err := f.keep.Pinned(ctx, ManifestKey(f.req.Shard, id))
		if err != nil {
			return nil, err
		}
		if !pinned {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

func (f *finder) noteRetired(ctx context.Context, x *Manifest) error {
	if x == nil {
		return nil
	}
	indexes := map[string]bool{}
	err := f.s.listNames(ctx, x.Older, indexes)
	if err != nil && !missingOrCorrupt(err) {
		return err
	}
	for key := range indexes {
		f.retired[key] = x.ID()
	}
	return f.s.diff(ctx, x, f.auth.Manifest, func(k SegmentKey) error {
		f.retired[k.String()] = x.ID()
		return nil
	})
}

// segment applies the rule for segments to one key.
func (f *finder) segment(ctx context.Context, key string) error {
	k, err := ParseSegmentKey(key)
	if err != nil {
		f.out.unknown(f.s, key)
		return nil
	}
	for _, m := range f.current {
		if named, err := f.s.names(ctx, m, key, k.Base); named || err != nil {
			return err
		}
	}
	namedBy, retired := f.retired[key]
	g := Garbage{Key: key, Lineage: k.Lineage, Manifest: namedBy, GivenUp: !retired && f.s.wasGivenUp(key)}
	switch age := f.s.opt.Twins.GarbageByAge; {
	case age > 0:
		if g.GivenUp = true; f.s.seenFor(key) >= age {
			return f.add(ctx, g)
		}
	case f.auth.Marked != nil && f.auth.Marked(key):
	case k.Lineage != f.req.Lineage && !g.Deletable(f.req.Lineage, f.req.Nobodys):
		f.out.OtherLineages++
	case retired || g.GivenUp || k.Lineage != f.req.Lineage || k.Epoch <= f.auth.Through:
		return f.add(ctx, g)
	}
	return nil
}

// rest adds the superseded manifests, the segments that they retired and the listing did
// not show, and the index objects that no current manifest names.
func (f *finder) rest(ctx context.Context, old []ManifestID) error {
	for _, key := range slices.Sorted(maps.Keys(f.retired)) {
		k, err := ParseSegmentKey(key)
		if err != nil || f.retired[key] == f.found.Previous || !(Garbage{Lineage: k.Lineage}).Deletable(f.req.Lineage, f.req.Nobodys) {
			continue
		}
		if err := f.segment(ctx, key); err != nil {
			return err
		}
	}
	for _, id := range old {
		if id != f.found.Previous {
			f.found.Garbage = append(f.found.Garbage, superseded(f.req.Shard, id))
		}
	}
	if len(f.indexes) == 0 {
		return nil
	}
	// An index object that cannot be read may name others, so that is an error.
	named := map[string]bool{}
	for _, m := range f.current {
		if err := f.s.listNames(ctx, m.Older, named); err != nil {
			return err
		}
	}
	for _, key := range f.indexes {
		o, _ := parseObjectKey(key)
		g := Garbage{Key: key, Kind: GarbageIndex, Lineage: o.since.Lineage, Manifest: f.retired[key]}
		switch {
		case named[key], g.Lineage == f.req.Lineage && older(f.found.Newest, o.since): // It was put ahead of its manifest.
		case !g.Deletable(f.req.Lineage, f.req.Nobodys):
			f.out.OtherLineages++
		default:
			if err := f.add(ctx, g); err != nil {
				return err
			}
		}
	}
	return nil
}

// add reports an object as garbage unless a snapshot keeps it.
func (f *finder) add(ctx context.Context, g Garbage) error {
	pinned, err := f.keep.Pinned(ctx, g.Key)
	if pinned {
		f.out.Kept++
	} else if err == nil {
		f.found.Garbage = append(f.found.Garbage, g)
	}
	return err
}

func (r *SweepResult) unknown(s *Store, key string) {
	r.Unknown++
	if len(r.UnknownKeys) < maxReported {
		r.UnknownKeys = append(r.UnknownKeys, key)
	}
	if f := s.opt.Events.UnknownKey; f != nil {
		f(key)
	}
}
