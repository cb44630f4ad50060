package tiering

import (
	"context"
	"errors"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/packindex"
)

// PutManifest stores a step's index objects, then its manifest. Anyone may, any
// number of times; it tries until ctx ends. An error that is a [meta.ErrConflict]
// means that the key holds something else.
func (s *Store) PutManifest(ctx context.Context, step *Step) error {
	for _, o := range step.objects {
		if err := s.client.PutSmall(ctx, o.key, o.data); err != nil {
			return err
		}
	}
	s.client.count.manifests.Add(1)
	return nil
}

// LoadManifest reads one manifest and checks that it is the one asked for. A
// missing one is a [bucket.ErrNotExist]; one that does not verify a
// [*DamagedError] that names it. For a mark that has a slice, it returns the derived manifest.
func (s *Store) LoadManifest(ctx context.Context, shard meta.ShardID, id ManifestID) (*Manifest, error) {
	m, absent := s.LoadStored(ctx, shard, id)
	if !missing(absent) {
		return m, absent
	}
	m, err := s.LoadDerived(ctx, shard, id)
	switch {
	case !errors.Is(err, packindex.ErrNoSlice):
		return m, err
	case s.ownership.HasPacks(): // The mark may never have had a manifest object.
		return nil, meta.Errorf(bucket.ErrNotExist, "the pack or the manifest of mark %d in lineage %s of %s is missing from %s",
			id.Mark, meta.Hex(id.Lineage), shard, s.bucket.Location())
	}
	return nil, absent
}

// MayBeAbsent reports whether a manifest does not exist, or could only be in an unindexed pack that
// the bucket refuses. It is for callers that can go on with another manifest, so that one refused
// pack does not stop every shard whose manifest was superseded.
func MayBeAbsent(err error) bool { return missing(err) || errors.Is(err, packindex.ErrRefusedUpload) }

// LoadStored is [Store.LoadManifest] for manifest objects only. It never looks into packs.
func (s *Store) LoadStored(ctx context.Context, shard meta.ShardID, id ManifestID) (*Manifest, error) {
	key := ManifestKey(shard, id)
	b, err := s.client.load(ctx, key)
	if err != nil {
		return nil, err
	}
	m, err := DecodeManifest(b)
	if err == nil && (m.Shard != shard || m.ID() != id) {
		err = meta.Errorf(meta.ErrCorrupt, "it is the manifest %s", m.Key())
	}
	if err != nil {
		return nil, s.client.damaged(&DamagedError{Key: key, Len: int64(len(b)), Err: err})
	}
	return m, nil
}

// Newest returns a shard's newest written manifest of its own lineage; when there
// is none yet, the one its row is based on, if base names one; else nil. Other
// lineages are not believed, however new. The manifest is a derived one if the newest mark has a slice.
//
// It leaves out the packs that [packindex.Index.Slices] does, so the shard may have a later mark.
func (s *Store) Newest(ctx context.Context, shard meta.ShardID, lineage meta.Lineage, base ManifestID) (*Manifest, error) {
	return s.newest(ctx, shard, lineage, base, s.packs.Slices)
}

// CompleteNewest is [Store.Newest] for callers that give up whatever follows the manifest. It fails
// if an unindexed pack that is refused or damaged may hold a slice of the shard.
func (s *Store) CompleteNewest(ctx context.Context, shard meta.ShardID, lineage meta.Lineage, base ManifestID) (*Manifest, error) {
	return s.newest(ctx, shard, lineage, base, s.packs.CompleteSlices)
}

func (s *Store) newest(ctx context.Context, shard meta.ShardID, lineage meta.Lineage, base ManifestID, find sliceFinder) (*Manifest, error) {
	var had ManifestID
	for {
		id, err := s.newestID(ctx, shard, lineage)
		if err != nil {
			return nil, err
		}
		slice, err := find.newestMark(ctx, shard, lineage)
		if err != nil {
			return nil, err
		}
		load := s.LoadStored
		if slice.Mark > id.Mark {
			id, load = slice, s.LoadDerived
		} else if id.IsZero() {
			id, load = base, s.LoadManifest
		}
		if id.IsZero() {
			return nil, nil
		}
		m, err := load(ctx, shard, id)
		if !missing(err) || id == had {
			return m, err
		}
		had = id // superseded and swept since it was listed: then there are newer ones
	}
}

func (s *Store) newestID(ctx context.Context, shard meta.ShardID, lineage meta.Lineage) (id ManifestID, err error) {
	for info, err := range s.bucket.List(ctx, manifestPrefix(shard)+meta.Hex(lineage)+"-", "") {
		if err != nil {
			return id, err
		}
		if f, err := parseManifestKey(info.Key); err == nil && f.Depth < 0 && f.ID.Mark > id.Mark {
			id = f.ID
		}
	}
	return id, nil
}

// ManifestInfo is one manifest object in the bucket.
type ManifestInfo struct {
	Shard meta.ShardID
	ID    ManifestID
	Size  int64
}

// Manifests lists all manifests of the prefix by one
// flat listing: those of a shard stand together, oldest lineage and mark first.
// Keys that are no manifest's are left out. A pair with an error is the last.
func (s *Store) Manifests(ctx context.Context) iter.Seq2[ManifestInfo, error] {
	return func(yield func(ManifestInfo, error) bool) {
		for info, err := range s.bucket.List(ctx, manifestFolder, "") {
			if err != nil {
				yield(ManifestInfo{}, err)
				return
			}
			f, err := parseManifestKey(info.Key)
			if err != nil || f.Depth >= 0 {
				continue
			}
			if !yield(ManifestInfo{f.Shard, f.ID, info.Size}, nil) {
				return
			}
		}
	}
}
