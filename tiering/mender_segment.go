package tiering

import (
	"context"
	"io"
	"iter"
	"math/rand/v2"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/segment"
)

// RebuildManifest writes a manifest again under its key, with the segments of an audit if
// those were found by a listing. This is the one case in which a key gets new content, so the
// caller must have another manifest written after it, which supersedes every cached one.
func (m Mender) RebuildManifest(ctx context.Context, old *Manifest, a *Audit) (*Manifest, error) {
	rebuilt := *a.Relist(old)
	if rebuilt.Derived { // The stored manifest takes precedence over the slice of its mark.
		rebuilt.Parent, rebuilt.Derived, rebuilt.Stored, rebuilt.StoredNext = rebuilt.Stored, false, ManifestID{}, 0
	}
	step := &Step{Manifest: &rebuilt}
	rebuilt.Older, rebuilt.Segments = slices.Clone(rebuilt.Older), slices.Clone(rebuilt.Segments)
	rebuilt.dropTrimmed()
	for len(rebuilt.Segments) > width {
		if len(rebuilt.Older) == width-1 {
			return nil, meta.Errorf(meta.ErrExhausted, "shard %s has too many segments to rebuild its manifest: put the missing objects back", rebuilt.Shard)
		}
		x := &indexObject{Shard: rebuilt.Shard, Segments: rebuilt.Segments[:width]}
		if err := m.nameIndex(ctx, x, rebuilt.Lineage); err != nil {
			return nil, err
		}
		ref, err := step.add(x)
		if err != nil {
			return nil, err
		}
		rebuilt.Older, rebuilt.Segments = append(rebuilt.Older, ref), rebuilt.Segments[width:]
	}
	data, err := rebuilt.Encode()
	if err != nil {
		return nil, err
	}
	if err := m.s.PutManifest(ctx, step); err != nil { // only the index objects
		return nil, err
	}
	if _, err := m.s.bucket.Put(ctx, rebuilt.Key(), bucket.Bytes(data), bucket.PutOptions{}); err != nil {
		return nil, err
	}
	return &rebuilt, nil
}

// nameIndex gives a rebuilt index object an unused name. Index objects are named after a mark,
// and no future mark has an LSN inside the range that is archived already.
func (m Mender) nameIndex(ctx context.Context, x *indexObject, lineage meta.Lineage) error {
	first, next := x.Segments[0].FirstLSN, x.Segments[len(x.Segments)-1].NextLSN
	for range 16 {
		x.ID = ManifestID{Lineage: lineage, Mark: first + rand.N(next-first)}
		if _, err := m.s.bucket.Head(ctx, indexKey(x.Shard, x.ID, 0)); missing(err) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return meta.Errorf(meta.ErrUnavailable, "shard %s: found no unused name for an index object; try again", x.Shard)
}

// RestoreSegment uploads the segment of an archive mark again, if the store reports it as not
// found. Entries walks the mark's range of the log. It reports whether it has uploaded.
func (m Mender) RestoreSegment(ctx context.Context, mark *entry.MarkPayload, vector meta.Vector, entries func(context.Context) iter.Seq2[entry.Entry, error]) (bool, error) {
	ref := mark.Segment
	if _, err := m.s.bucket.Head(ctx, ref.Key); !missing(err) {
		return false, err
	}
	k, err := ParseSegmentKey(ref.Key)
	if err != nil {
		return false, err
	}
	sealed := &Sealed{
		Identity: segment.Identity{Shard: k.Shard, Lineage: k.Lineage, Epoch: k.Epoch, FirstLSN: ref.FirstLSN, NextLSN: ref.NextLSN, Level: mark.Level},
		Vector:   vector, State: mark.State, Entries: entries,
	}
	made, err := m.s.write(ctx, io.Discard, sealed)
	if err == nil && made.Size < ref.Size { // The mark does not say whether the index had create times.
		sealed.createTimes = true
		made, err = m.s.write(ctx, io.Discard, sealed)
	}
	if err != nil {
		return false, err
	}
	if made.Size != ref.Size || made.CRC != ref.CRC {
		return false, meta.Errorf(meta.ErrCorrupt, "object %s is missing and cannot be rebuilt from the log: checksum %08x, want %08x; put the object back", ref.Key, made.CRC, ref.CRC)
	}
	return true, m.s.attempt(ctx, ref.Key, sealed, &made)
}
