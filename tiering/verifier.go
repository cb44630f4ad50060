package tiering

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Verifier reads replacements from the bucket, past all caches, before the objects that they replace are deleted.
// It reads a sound segment only once, so each set of deletes needs a new one. It is safe for concurrent use.
//
// An object that is missing or corrupt is a [*DamagedError]. Any other error says nothing about the object.
type Verifier struct {
	fresh   *Salvager
	sound   sync.Map // the keys of the verified segments
	reading singleflight.Group
}

// NewVerifier returns a verifier of a store's bucket. The caller closes it.
func NewVerifier(s *Store) *Verifier {
	o := s.opt
	o.FetchFor = min(o.FetchFor, o.GetTimeout) // An object that does not answer delays other deletes.
	return &Verifier{fresh: newSalvager(s, o, salvageCache)}
}

// Close ends running downloads.
func (v *Verifier) Close() { v.fresh.Close() }

// Manifest verifies and returns a manifest object. For the zero id it returns an empty manifest.
func (v *Verifier) Manifest(ctx context.Context, shard meta.ShardID, id ManifestID) (*Manifest, error) {
	if id.IsZero() {
		return &Manifest{Shard: shard}, nil
	}
	m, err := v.fresh.s.LoadStored(ctx, shard, id)
	if errors.Is(err, meta.ErrCorrupt) { // The bytes may have changed in transit.
		m, err = v.fresh.s.LoadStored(ctx, shard, id)
	}
	return m, asDamage(err, ManifestKey(shard, id), OffsetRange{})
}

// Replacement verifies what a manifest has in the place of an object that it does not name.
// Segments are only ever joined, so that is the one with the old segment's first LSN, after any number of
// merges and compactions. A trimmed segment has none.
func (v *Verifier) Replacement(ctx context.Context, m *Manifest, key string) error {
	switch o, _ := parseObjectKey(key); o.kind {
	case GarbageSegment:
		return v.segments(ctx, m, aboveLSN(o.since.Mark), func(ref *meta.SegmentRef) bool { return ref.FirstLSN <= o.since.Mark })
	case GarbageIndex:
		err := v.fresh.s.from(ctx, m, aboveOffset(m.StartOffset), func(*meta.SegmentRef) bool { return true })
		return asDamage(err, m.Key(), OffsetRange{})
	case GarbageManifest:
		return v.inherited(ctx, m, o.since)
	}
	return nil
}

// inherited verifies what compaction has made of the segments that a superseded manifest has from earlier lineages.
// Those may never be deleted, but a repair cannot use them without that manifest.
func (v *Verifier) inherited(ctx context.Context, m *Manifest, id ManifestID) error {
	if m.Compaction == nil || m.Lineage == meta.NewLineage(1, 0) {
		return nil
	}
	old, err := v.fresh.s.LoadStored(ctx, m.Shard, id)
	if missingOrCorrupt(err) {
		return nil
	} else if err != nil {
		return err
	}
	err = v.fresh.s.diff(ctx, old, m, func(k SegmentKey) error {
		if k.Lineage == old.Lineage {
			return nil
		}
		return v.Replacement(ctx, m, k.String())
	})
	return asDamage(err, m.Key(), OffsetRange{})
}

// Slice verifies the segments in which a manifest has the records of a slice.
func (v *Verifier) Slice(ctx context.Context, m *Manifest, e *pack.Entry) error {
	if len(e.Blocks) == 0 {
		return nil
	}
	return v.segments(ctx, m, aboveOffset(e.FirstOffset), func(ref *meta.SegmentRef) bool { return ref.FirstOffset < e.NextOffset })
}

// Pack verifies a whole pack.
func (v *Verifier) Pack(ctx context.Context, ref pack.Ref) error {
	err := v.pack(ctx, ref)
	if errors.Is(err, meta.ErrCorrupt) { // The bytes may have changed in transit.
		err = v.pack(ctx, ref)
	}
	return asDamage(err, ref.Key.String(), OffsetRange{})
}

func (v *Verifier) pack(ctx context.Context, ref pack.Ref) error {
	size := min(ref.Size, pack.MaxBytes)
	data := make([]byte, 0, size)
	for part, err := range v.fresh.ranges(ctx, ref.Key.String(), size) {
		if err != nil {
			return err
		}
		data = append(data, part...)
	}
	if faults := pack.Inspect(ref.Key, data).Faults; len(faults) > 0 {
		return meta.Errorf(meta.ErrCorrupt, "%v", faults[0])
	}
	return nil
}

// segments verifies the untrimmed segments from the first that passes, for as long as they are wanted.
func (v *Verifier) segments(ctx context.Context, m *Manifest, pass func(ends) bool, wanted func(*meta.SegmentRef) bool) (failed error) {
	live := aboveOffset(m.StartOffset)
	err := v.fresh.s.from(ctx, m, func(e ends) bool { return live(e) && pass(e) }, func(ref *meta.SegmentRef) bool {
		if !wanted(ref) {
			return false
		}
		_, failed, _ = v.reading.Do(ref.Key, func() (any, error) { return nil, v.segment(ctx, ref) })
		return failed == nil
	})
	return errors.Join(failed, asDamage(err, m.Key(), OffsetRange{}))
}

func (v *Verifier) segment(ctx context.Context, ref *meta.SegmentRef) error {
	if _, sound := v.sound.Load(ref.Key); sound {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	sum, err := v.fresh.checksum(ctx, ref.Key, ref.Size)
	if err == nil && sum != ref.CRC { // The bytes may have changed in transit, so the check of a repair decides.
		err = v.fresh.verify(ctx, &stretch{segment: ref})
	}
	if err == nil {
		v.sound.Store(ref.Key, true)
	}
	return asDamage(err, ref.Key, OffsetRange{ref.FirstOffset, ref.NextOffset})
}

// asDamage makes a [*DamagedError] of an error that says that an object is missing or corrupt. The key and the
// offsets apply unless the error has its own.
func asDamage(err error, key string, r OffsetRange) error {
	if _, named := errors.AsType[*DamagedError](err); named || !missingOrCorrupt(err) {
		return err
	}
	if index, ok := errors.AsType[*missingError](err); ok {
		key, r = index.key, OffsetRange{index.first, index.next}
	}
	return &DamagedError{Key: key, First: r.First, Next: r.Next, Err: err}
}
