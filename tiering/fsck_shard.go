package tiering

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// look is one look at one shard.
type look struct {
	*fsck
	home
	sizes  map[string]int64         // of segments
	named  map[string]bool          // by the newest two manifests, those of snapshots, or one of these
	loaded map[ManifestID]*Manifest // manifests whose segments were checked; nil for one that cannot be read

	slices    []pack.Entry
	hasPacked bool // a manifest lists packed offsets

	indexes map[string]*indexObject // those that were read; nil for a damaged one

	found     []Finding
	blind     bool // a list could not be read: what nothing names may be named there
	segments  int
	loose     []string
	looseSize int64
}

func (l *look) fault(kind Fault, key, format string, args ...any) {
	if x := (Finding{Fault: kind, Key: key, Detail: fmt.Sprintf(format, args...)}); !slices.Contains(l.found, x) {
		l.found = append(l.found, x)
	}
}

func (l *look) run(ctx context.Context) error {
	l.sizes = make(map[string]int64, len(l.home.segments))
	for _, info := range l.home.segments {
		l.sizes[info.Key] = info.Size
	}
	if l.id.Incarnation <= l.dead[l.id.Stream] {
		err := l.kept(ctx)
		if l.o.Purged != nil && l.o.Purged(l.id) {
			l.found = slices.DeleteFunc(l.found, func(x Finding) bool { return x.Fault != FaultCorrupt })
		}
		if err != nil || l.blind || l.unsure {
			return err
		}
		for _, list := range [][]bucket.Info{l.home.manifests, l.home.segments} {
			for _, info := range list {
				if l.named[info.Key] {
					continue // a snapshot keeps it
				}
				l.found = append(l.found, Finding{Fault: FaultDeleted, Key: info.Key, Detail: "its stream was deleted", Bytes: info.Size})
			}
		}
		return nil
	}
	if known := l.o.Known; known != nil && !l.id.Stream.Internal() { // Clients cannot list internal streams.
		if now := known(l.id.Stream); now != l.id.Incarnation {
			l.fault(FaultUnknown, manifestPrefix(l.id), "the catalog has incarnation %s of %s, and no tombstone covers this one", meta.Hex(now), l.id.Stream)
		}
	}
	newest, err := l.written(ctx)
	if err == nil {
		err = l.current(ctx, newest)
	}
	if err == nil {
		err = l.kept(ctx)
	}
	if err != nil {
		return err
	}
	l.unnamed(newest)
	return nil
}

// written reads the newest two manifests and checks what the newest names.
func (l *look) written(ctx context.Context) (newest *Manifest, err error) {
	var list []*Manifest
	for i := len(l.home.manifests) - 1; i >= 0 && len(list) < 2; i-- {
		info := l.home.manifests[i]
		file, err := parseManifestKey(info.Key)
		if err != nil || file.Depth >= 0 || l.discarded(file.ID) {
			continue
		}
		b, err := l.load(ctx, info.Key)
		if errors.Is(err, bucket.ErrNotExist) {
			l.fault(FaultMissing, info.Key, "it was listed and is gone")
			continue
		}
		if err != nil {
			return nil, err
		}
		m, err := DecodeManifest(b)
		if err == nil && m.Key() != info.Key {
			err = fmt.Errorf("it is manifest %s", m.Key())
		}
		if err != nil {
			l.named[info.Key], l.blind, l.loaded[file.ID] = true, true, nil
			l.fault(FaultCorrupt, info.Key, "%v", err)
			continue
		}
		l.named[info.Key] = true
		list = append(list, m)
	}
	for i, m := range list {
		older, err := l.lists(ctx, m, m.Older)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			break // what it names besides may have been retired since
		}
		if err := l.manifest(ctx, m, append(older, m.Segments...)); err != nil {
			return nil, err
		}
		newest = m
	}
	return newest, nil
}

func (l *look) discarded(id ManifestID) bool { return l.o.Discarded != nil && l.o.Discarded(l.id, id) }

// kept checks the marks that snapshots keep.
func (l *look) kept(ctx context.Context) error {
	for _, id := range l.pins[l.id] {
		if err := l.mark(ctx, id, "a snapshot references it"); err != nil {
			return err
		}
	}
	return nil
}

// stored reads a manifest and checks its segments, once. If it is missing or damaged, stored
// records the fault with the reason why it is needed, and returns nil.
func (l *look) stored(ctx context.Context, id ManifestID, reason string) (*Manifest, error) {
	if m, ok := l.loaded[id]; ok {
		return m, nil
	}
	l.loaded[id] = nil
	key := ManifestKey(l.id, id)
	b, err := l.load(ctx, key)
	if errors.Is(err, bucket.ErrNotExist) {
		l.blind = true
		l.fault(FaultMissing, key, "%s", reason)
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	l.named[key] = true
	m, err := DecodeManifest(b)
	if err == nil && m.Key() != key {
		err = fmt.Errorf("it is manifest %s", m.Key())
	}
	if err != nil {
		l.blind = true
		l.fault(FaultCorrupt, key, "%s: %v", reason, err)
		return nil, nil
	}
	older, err := l.lists(ctx, m, m.Older)
	if err != nil {
		return nil, err
	}
	return m, l.manifest(ctx, m, append(older, m.Segments...))
}

// manifest checks that all that can be read is there, once.
func (l *look) manifest(ctx context.Context, m *Manifest, refs []meta.SegmentRef) error {
	l.loaded[m.ID()], l.hasPacked = m, l.hasPacked || len(m.Packed) > 0
	refs = runsOf(m, refs)
	at := m.StartOffset
	var unseen []*meta.SegmentRef
	for i := range refs {
		r := &refs[i]
		if r.NextOffset <= m.StartOffset {
			continue
		}
		seen := l.named[r.Key] || r.Key == "" // Slices are checked by [look.packed].
		l.named[r.Key] = true
		switch {
		case r.FirstOffset > at:
			l.fault(FaultGap, m.Key(), "offsets %d to %d are in no segment", at, r.FirstOffset-1)
		case r.FirstOffset < at && at > m.StartOffset:
			l.fault(FaultOverlap, cmp.Or(r.Key, m.Key()), "the segment begins at offset %d, but the previous segment ends at %d", r.FirstOffset, at)
		}
		at = r.NextOffset
		if seen {
			continue // by another manifest
		}
		unseen = append(unseen, r)
	}
	if at != m.NextOffset {
		l.fault(FaultGap, m.Key(), "its segments end at offset %d, want %d", at, m.NextOffset)
	}
	l.segments += len(unseen)
	found := make([][]Finding, len(unseen))
	err := l.inParallel(ctx, len(unseen), func(ctx context.Context, i int) error {
		own := look{fsck: l.fsck, home: l.home, sizes: l.sizes}
		err := own.segment(ctx, unseen[i])
		found[i] = own.found
		return err
	})
	for _, x := range slices.Concat(found...) {
		l.fault(x.Fault, x.Key, "%s", x.Detail)
	}
	return err
}

// lists returns the segments below index objects, checking those on the way.
func (l *look) lists(ctx context.Context, m *Manifest, older []IndexRef) (out []meta.SegmentRef, err error) {
	for i := range older {
		r := &older[i]
		x, read := l.indexes[r.Key] // Manifests share index objects.
		if !read {
			if x, err = l.index(ctx, m, r); err != nil {
				return nil, err
			}
			if l.indexes == nil {
				l.indexes = map[string]*indexObject{}
			}
			l.indexes[r.Key], l.named[r.Key] = x, true
		}
		if x == nil {
			l.blind = true
			continue
		}
		below, err := l.lists(ctx, m, x.Indexes)
		if err != nil {
			return nil, err
		}
		out = append(append(out, below...), x.Segments...)
	}
	return out, nil
}

// index reads an index object. If that is missing or damaged, it records the fault and returns nil.
func (l *look) index(ctx context.Context, m *Manifest, r *IndexRef) (*indexObject, error) {
	b, err := l.load(ctx, r.Key)
	if errors.Is(err, bucket.ErrNotExist) {
		l.fault(FaultMissing, r.Key, "%s references it", m.Key())
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	x, err := decodeIndexObject(b)
	switch {
	case int64(len(b)) != r.Size || crc.Sum(b) != r.CRC:
		err = fmt.Errorf("checksum mismatch: got %d bytes with checksum %08x, but %s records %d bytes with checksum %08x", len(b), crc.Sum(b), m.Key(), r.Size, r.CRC)
	case err == nil && (x.Shard != m.Shard || x.Depth != r.Depth):
		err = fmt.Errorf("it belongs to shard %s and has depth %d", x.Shard, x.Depth)
	}
	if err != nil {
		l.fault(FaultCorrupt, r.Key, "%v", err)
		return nil, nil
	}
	return x, nil
}

// segment checks one segment to its last byte, or its size alone.
func (l *look) segment(ctx context.Context, r *meta.SegmentRef) error {
	size, there := l.sizes[r.Key]
	switch {
	case !there && r.Size == placeholderSize:
		l.fault(FaultMissing, segmentPrefix(l.id), "offsets %d to %d are in no segment", r.FirstOffset, r.NextOffset-1)
		return nil
	case !there:
		l.fault(FaultMissing, r.Key, "offsets %d to %d can't be read", r.FirstOffset, r.NextOffset-1)
		return nil
	case size != r.Size:
		l.fault(FaultCorrupt, r.Key, "it has %d bytes: want %d", size, r.Size)
		return nil
	case l.o.Quick:
		return nil
	}
	done, err := l.admit(ctx, size)
	if err != nil {
		return err
	}
	defer done()
	f, err := os.CreateTemp(l.o.Dir, "varve-fsck-")
	if err != nil {
		return err
	}
	defer f.Close()
	_ = os.Remove(f.Name()) // the open file is enough
	sum := crc.New()
	err = l.src.Read(ctx, r.Key, io.MultiWriter(f, sum))
	if errors.Is(err, bucket.ErrNotExist) {
		l.fault(FaultMissing, r.Key, "it was listed and is gone")
		return nil
	}
	if err != nil {
		return err
	}
	if sum.Sum32() != r.CRC {
		l.fault(FaultCorrupt, r.Key, "checksum mismatch: got %08x, want %08x", sum.Sum32(), r.CRC)
	}
	rep, err := segment.Inspect(f, size)
	if err == nil {
		err = errors.Join(rep.Faults...)
	}
	if err != nil {
		l.fault(FaultCorrupt, r.Key, "%v", err)
		return nil
	}
	if is := refOf(rep.Index, r); is != *r || rep.Records != recordsOf(rep.Index) {
		l.fault(FaultCorrupt, r.Key, "it holds %d records and is %+v: its manifest wants %+v", rep.Records, is, *r)
	}
	return nil
}

// refOf is the reference that a segment's own index makes of it; id, checksum and the
// index's place are not in there.
func refOf(x *segment.Index, r *meta.SegmentRef) meta.SegmentRef {
	var id uuid.UUID
	if k, err := ParseSegmentKey(r.Key); err == nil {
		id = k.ID
	}
	return meta.SegmentRef{
		Key:  SegmentKey{x.Shard, x.Lineage, x.Epoch, x.FirstLSN, id}.String(),
		Size: x.Size, CRC: r.CRC, IndexAt: r.IndexAt, IndexLen: r.IndexLen,
		FirstLSN: x.FirstLSN, NextLSN: x.NextLSN, FirstOffset: x.FirstOffset, NextOffset: x.NextOffset,
		FirstTime: x.FirstTime, LastTime: x.LastTime, FirstEpoch: x.FirstEpoch, LastEpoch: x.LastEpoch,
	}
}

// unnamed tells what the shard's leader will see to from what nobody will.
func (l *look) unnamed(newest *Manifest) {
	for _, info := range l.home.manifests {
		if l.named[info.Key] {
			continue
		}
		file, err := parseManifestKey(info.Key)
		l.loosen(info, err, newest != nil && file.ID.Lineage != newest.Lineage)
	}
	for _, info := range l.home.segments {
		if l.named[info.Key] {
			continue
		}
		k, err := ParseSegmentKey(info.Key)
		l.loosen(info, err, newest != nil && k.Lineage != newest.Lineage)
	}
}

func (l *look) loosen(info bucket.Info, parsed error, otherLineage bool) {
	switch {
	case parsed != nil:
		l.found = append(l.found, Finding{Fault: FaultUnknown, Key: info.Key, Detail: "the key is not a valid key for an object of a shard", Bytes: info.Size})
	case l.blind:
	case otherLineage:
		l.found = append(l.found, Finding{Fault: FaultOrphan, Key: info.Key, Detail: "it belongs to another lineage, and no manifest in use references it", Bytes: info.Size})
	default:
		l.loose = append(l.loose, info.Key)
		l.looseSize += info.Size
	}
}

// load reads a small object.
func (f *fsck) load(ctx context.Context, key string) ([]byte, error) {
	var b bytes.Buffer
	err := f.src.Read(ctx, key, &capped{&b, maxDocument})
	return b.Bytes(), err
}

// capped refuses what is more than any document has.
type capped struct {
	to   *bytes.Buffer
	left int
}

func (c *capped) Write(b []byte) (int, error) {
	if c.left -= len(b); c.left < 0 {
		return 0, meta.Errorf(meta.ErrCorrupt, "it has more than %d bytes", maxDocument)
	}
	return c.to.Write(b)
}
