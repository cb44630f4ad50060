package tiering

import (
	"context"
	"errors"
	"iter"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// Transplant says where [Store.Transplant] copies a shard to.
type Transplant struct {
	To      meta.ShardID // a new one, that nobody uses yet
	Lineage meta.Lineage // of the copy; not below that of the original
	Row     []byte       // of its stream, as in a manifest
	Copied  func(bytes int64)
	Keep    Retention // of its stream; it bounds the segments that are made of packed records
}

// Transplant copies a shard, as a manifest has it, into another one: its segments are
// written anew, since each says whose it is, and entries stay as they are. The copy goes on
// from the manifest of the returned step, which is for [Store.PutManifest] once all shards
// of the stream are there: a bucket has the whole stream or none of it. Each copy of the
// same writes the same objects, so that one that was interrupted anywhere can be made again.
// Packed records become segments too, so the copy needs no pack.
func (s *Store) Transplant(ctx context.Context, m *Manifest, o Transplant) (*Step, error) {
	if done, err := s.LoadStored(ctx, o.To, ManifestID{o.Lineage, m.Mark}); !missing(err) {
		return &Step{Manifest: done}, err
	}
	out := *m
	out.Shard, out.Lineage, out.Parent, out.Row = o.To, o.Lineage, ManifestID{}, readBytes(o.Row)
	out.Older, out.Segments, out.Packed = nil, nil, nil
	out.Derived, out.Stored, out.StoredNext = false, ManifestID{}, 0
	step := &Step{Manifest: &out}
	for ref, err := range s.replantAll(ctx, m, o) {
		if err != nil {
			return nil, err
		}
		out.Segments = append(out.Segments, ref)
		out.Mark = ref.NextLSN - 1 // each index object has a key of its own
		if err := step.roll(width); err != nil {
			return nil, err
		}
		if err := s.PutManifest(ctx, step); err != nil {
			return nil, err
		}
		step.objects = nil
		if o.Copied != nil {
			o.Copied(ref.Size)
		}
	}
	out.Mark = m.Mark
	b, err := out.Encode()
	if err != nil {
		return nil, err
	}
	step.objects = []object{{out.Key(), b}}
	return step, nil
}

// replant writes one segment anew.
func (s *Store) replant(ctx context.Context, ref *meta.SegmentRef, o Transplant) (meta.SegmentRef, error) {
	x, err := s.index(ctx, ref)
	if missing(err) {
		err = s.client.damaged(&DamagedError{Key: ref.Key, First: ref.FirstOffset, Next: ref.NextOffset, Err: errors.New("it is gone")})
	}
	if err != nil {
		return meta.SegmentRef{}, err
	}
	state, err := s.state(ctx, ref, x)
	if err != nil {
		return meta.SegmentRef{}, err
	}
	id := x.Identity
	id.Shard, id.Lineage = o.To, o.Lineage
	return s.UploadSegment(ctx, Sealed{ID: uuid.NewSHA1(uuid.Nil, []byte(ref.Key)), Identity: id, Vector: x.Vector, State: state, compaction: x.Compaction, createTimes: x.CreateTimes != nil, Entries: func(ctx context.Context) iter.Seq2[entry.Entry, error] {
		return s.stored(ctx, ref, x)
	}})
}

// state reads the folded state at a segment's end.
func (s *Store) state(ctx context.Context, ref *meta.SegmentRef, x *segment.Index) ([]byte, error) {
	b, err := s.downloads.Fetch(ctx, ref.Key, s.cacheKey(ref.Key, x.StateAt), int64(x.StateLen), func(b []byte) error {
		if got := crc.Sum(b); got != x.StateCRC {
			return meta.Errorf(meta.ErrCorrupt, "segment state checksum mismatch: got %08x, want %08x", got, x.StateCRC)
		}
		return nil
	})
	return b, s.client.name(err, ref, x.StateAt, int64(x.StateLen), 0, 0)
}

// stored walks the entries of a segment without filling the cache.
func (s *Store) stored(ctx context.Context, ref *meta.SegmentRef, x *segment.Index) iter.Seq2[entry.Entry, error] {
	return blockEntries(ctx, scanBlocks(ctx, s, []openSegment{{ref: ref, index: x}}))
}
