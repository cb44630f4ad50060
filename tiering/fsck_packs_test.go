package tiering

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// fsckBucket is a bucket whose shared objects are written without a Store.
//
//	mixed:  slice [0, 2), segment [2, 12) and its manifest, slice [12, 14)
//	small:  slices [0, 2), [2, 4), [4, 6)
//
// The first pack has the first slice of both shards and the second pack has the second of small.
// Those are indexed. The third pack has the last slices and waits for the index.
type fsckBucket struct {
	objects
	t            *testing.T
	lineage      meta.Lineage
	mixed, small meta.ShardID
	manifest     *Manifest
	packs        [3][]pack.Entry
	root         *pack.Root
	written      uint64
}

func newFsckBucket(t *testing.T) *fsckBucket {
	w := newWorld(t)
	w.append(1)
	w.archive()
	w.append(5)
	w.archive()
	m := *w.manifest
	m.Packed, m.Segments, m.Parent = []PackedRange{{w.lin, 0, 2}}, m.Segments[1:], ManifestID{}
	b := &fsckBucket{objects: w.objects(), t: t, lineage: w.lin, mixed: w.shard, small: shardNamed("small", 78), manifest: &m}
	maps.DeleteFunc(b.objects, func(key string, _ []byte) bool { return !within(key, claimFolder) && key != m.Segments[0].Key })
	b.objects[m.Key()] = b.must(m.Encode())
	b.objects[MarkerKey(1)] = b.must(encodeMarker(1))

	last := b.slice(b.mixed, 100, 12)
	last.Stored = pack.MarkID(m.ID())
	b.packs[0] = b.pack(pack.Uploaded, b.slice(b.mixed, 3, 0), b.slice(b.small, 10, 0))
	b.packs[1] = b.pack(pack.Uploaded, b.slice(b.small, 20, 2))
	b.packs[2] = b.pack(pack.Uploaded, last, b.slice(b.small, 30, 4))
	b.publish(b.packs[0], b.packs[1])
	return b
}

func (b *fsckBucket) must(data []byte, err error) []byte {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
	return data
}

// slice returns one with two records.
func (b *fsckBucket) slice(shard meta.ShardID, mark meta.LSN, first meta.Offset) *pack.Slice {
	batch := entry.Entry{
		Header:  entry.Header{Kind: entry.Batch, Level: 1, Lineage: b.lineage, Epoch: 1, LSN: mark - 1, Offset: first, Time: 5000},
		Payload: kafka(first, 2, 100, 0),
	}
	h := pack.Header{Shard: shard, Lineage: b.lineage, Mark: mark, Epoch: 1, Level: 1, Vector: meta.EpochStart{Epoch: 1, LSN: 1}, FirstLSN: mark - 1, NextLSN: mark, NextOffset: first + 2}
	s, err := pack.NewSlice(h, func(yield func(entry.Entry, error) bool) { yield(batch, nil) }, []byte("state"))
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}

func (b *fsckBucket) key(kind pack.Kind) pack.Key {
	b.written++
	return pack.Key{Generation: 1, Kind: kind, Number: b.written, ID: uuid.UUID{1}}
}

func (b *fsckBucket) pack(kind pack.Kind, content ...*pack.Slice) []pack.Entry {
	key := b.key(kind)
	data, directory, err := pack.Encode(key, content)
	b.objects[key.String()] = b.must(data, err)
	return directory
}

// publish replaces the root and the index by those of the given packs.
func (b *fsckBucket) publish(directories ...[]pack.Entry) {
	root := &pack.Root{Generation: 1, Number: 1}
	if b.root != nil {
		root.Number += b.root.Number
		delete(b.objects, b.root.Published().String())
		delete(b.objects, b.part())
	}
	for _, d := range directories {
		root.Packs = append(root.Packs, pack.Ref{Key: d[0].Pack, Size: int64(len(b.objects[d[0].Pack.String()])), Slices: len(d)})
	}
	index := slices.Concat(directories...)
	pack.Sort(index)
	data, ref, err := pack.EncodePart(b.key(pack.Part), index)
	b.objects[ref.Key.String()], root.Parts = b.must(data, err), []pack.PartRef{ref}
	b.objects[root.Published().String()], b.root = b.must(root.Encode()), root
}

func (b *fsckBucket) name(i int) string { return b.packs[i][0].Pack.String() }

func (b *fsckBucket) part() string { return b.root.Parts[0].Key.String() }

// flip changes a byte of an object. A negative position counts from the end.
func (b *fsckBucket) flip(key string, at int64) {
	data := slices.Clone(b.objects[key])
	data[(at+int64(len(data)))%int64(len(data))] ^= 4
	b.objects[key] = data
}

// findings describes a report's findings, with short names for the keys.
func (b *fsckBucket) findings(r *FsckReport) (out []string) {
	names := strings.NewReplacer(b.name(0), "first", b.name(1), "second", b.name(2), "third", b.part(), "part", b.root.Published().String(), "root",
		b.manifest.Key(), "manifest", manifestPrefix(b.mixed), "mixed", manifestPrefix(b.small), "small", MarkerKey(1), "marker", b.manifest.Segments[0].Key, "segment")
	for _, f := range r.Findings {
		text := fmt.Sprint(f.Fault, " ", names.Replace(f.Key))
		if f.Fault == FaultGap {
			text += " " + strings.Join(strings.Fields(f.Detail)[1:4], " ")
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return out
}

// Rows: S5, S10, S11, S15
func TestFsckNamesTheDamageOfSharedObjects(t *testing.T) {
	const likeFull, nothing = "", "nothing"
	for _, c := range []struct {
		name        string
		harm        func(b *fsckBucket)
		full, quick string
		loose       int
	}{
		{"clean", func(*fsckBucket) {}, nothing, likeFull, 0},
		{"an indexed pack is missing", func(b *fsckBucket) { delete(b.objects, b.name(0)) }, "gap mixed 0 to 1, gap small 0 to 1, missing first", likeFull, 0},
		{"a pack ends early", func(b *fsckBucket) { b.objects[b.name(1)] = b.objects[b.name(1)][:b.packs[1][0].At+1] }, "corrupt second, gap small 2 to 3", likeFull, 0},
		{"one slice of a pack is corrupt", func(b *fsckBucket) { b.flip(b.name(0), b.packs[0][1].At+70) }, "corrupt first, gap small 0 to 1", nothing, 0},
		{"a corrupt slice has a duplicate", func(b *fsckBucket) {
			b.flip(b.name(0), b.packs[0][1].At+70)
			b.pack(pack.Uploaded, b.slice(b.small, 10, 0))
		}, "corrupt first", nothing, 0},
		{"the newest slice is corrupt", func(b *fsckBucket) { b.flip(b.name(2), b.packs[2][1].At+70) }, "corrupt third, gap small 4 to 5, missing small", likeFull, 0},
		{"a slice's own header is corrupt", func(b *fsckBucket) { b.flip(b.name(0), 20) }, "corrupt first", nothing, 0},
		{"a waiting pack's directory is corrupt", func(b *fsckBucket) { b.flip(b.name(2), -100) }, "corrupt third", likeFull, 0},
		{"a pack has the content of another", func(b *fsckBucket) { b.objects[b.name(1)] = b.objects[b.name(2)] }, "corrupt second, gap small 2 to 3", likeFull, 0},
		{"a waiting pack in the middle is missing", func(b *fsckBucket) {
			b.publish(b.packs[0])
			delete(b.objects, b.name(1))
		}, "gap small 2 to 3", likeFull, 0},
		{"the index omits a slice", func(b *fsckBucket) { b.publish(b.packs[0][:1], b.packs[1]) }, "gap small 0 to 1", likeFull, 0},
		{"trimmed slices are gone", func(b *fsckBucket) {
			trim := b.slice(b.small, 40, 6)
			trim.StartOffset = 4
			b.publish(b.packs[0], b.pack(pack.Uploaded, trim))
			delete(b.objects, b.name(1))
		}, nothing, likeFull, 0},
		{"a cut has discarded the records after a gap", func(b *fsckBucket) {
			cut, err := pack.NewSlice(pack.Cut(b.small, b.lineage+1, b.packs[0][1].ID(), 2), nil, nil)
			b.must(nil, err)
			b.publish(b.packs[0], b.pack(pack.Rewritten, cut))
			delete(b.objects, b.name(1))
		}, nothing, likeFull, 0},
		{"a part is corrupt", func(b *fsckBucket) { b.flip(b.part(), 50) }, "corrupt part", likeFull, 0},
		{"a part is missing", func(b *fsckBucket) { delete(b.objects, b.part()) }, "missing part", likeFull, 0},
		{"the root is corrupt", func(b *fsckBucket) { b.flip(b.root.Published().String(), 90) }, "corrupt root", likeFull, 0},
		{"the root is missing", func(b *fsckBucket) { delete(b.objects, b.root.Published().String()) }, "missing roots/", likeFull, 0},
		{"the marker is missing", func(b *fsckBucket) { delete(b.objects, MarkerKey(1)) }, "missing marker", likeFull, 0},
		{"the marker is corrupt", func(b *fsckBucket) { b.flip(MarkerKey(1), 30) }, "corrupt marker", likeFull, 0},
		{"the manifest under a slice is missing", func(b *fsckBucket) { delete(b.objects, b.manifest.Key()) }, "missing manifest", likeFull, 0},
		{"the segment between slices is missing", func(b *fsckBucket) { delete(b.objects, b.manifest.Segments[0].Key) }, "missing segment", likeFull, 0},
		{"an unknown key", func(b *fsckBucket) { b.objects["packs/notes"] = nil }, "unknown packs/notes", likeFull, 0},
		{"a round did not finish", func(b *fsckBucket) { b.pack(pack.Rewritten, b.slice(b.small, 10, 0)) }, nothing, likeFull, 1},
		{"a stream with only slices is deleted", func(b *fsckBucket) { bury(b.t, b.objects, "small", 78) }, nothing, likeFull, 0},
		{"a stream with both kinds is deleted", func(b *fsckBucket) { bury(b.t, b.objects, "app", 77) }, "deleted manifest, deleted segment", likeFull, 0},
	} {
		for _, quick := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, " quick ", quick), func(t *testing.T) {
				b := newFsckBucket(t)
				c.harm(b)
				r, err := Fsck(t.Context(), b.objects, FsckOptions{Quick: quick})
				if err != nil {
					t.Fatal(err)
				}
				want := c.full
				if quick && c.quick != likeFull {
					want = c.quick
				}
				if got := strings.Join(b.findings(r), ", "); got != strings.TrimPrefix(want, nothing) || len(r.Loose) != c.loose {
					t.Errorf("findings = %q with %d unreferenced objects, want %q with %d: %+v", got, len(r.Loose), want, c.loose, r)
				}
				if r.Objects != len(b.objects) || r.Shards != 2 {
					t.Errorf("counted %d objects and %d shards, want %d and 2", r.Objects, r.Shards, len(b.objects))
				}
			})
		}
	}
}

// Rows: S11
func TestFsckChecksTheSlicesThatSnapshotsKeep(t *testing.T) {
	b := newFsckBucket(t)
	w := newWorld(t)
	snap := &Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 1}, Cluster: cluster}
	b.must(nil, w.s.Snapshots().PutPart(t.Context(), snap, []byte("rows, sum!"), "a/a/"))
	b.must(nil, w.s.Snapshots().Put(t.Context(), snap))
	maps.Copy(b.objects, w.objects())
	pins := []Pin{{Shard: b.mixed, ID: ManifestID(b.packs[2][0].ID())}, {Shard: b.small, ID: ManifestID(b.packs[1][0].ID())}}
	bury(t, b.objects, "app", 77)
	bury(t, b.objects, "small", 78)
	check := func(want ...string) *FsckReport {
		t.Helper()
		r, err := Fsck(t.Context(), b.objects, FsckOptions{Pins: func([]byte) ([]Pin, error) { return pins, nil }})
		if err != nil || !slices.Equal(b.findings(r), want) {
			t.Fatalf("report = %+v, %v, want the findings %q", r, err, want)
		}
		return r
	}
	// The manifest and the segment under the pinned slice are not garbage.
	if r := check(); r.Packs != 3 || r.Slices != 5 || r.DeletedSlices != 5 {
		t.Errorf("report = %+v, want 3 packs with 5 slices of deleted streams", r)
	}
	b.publish(b.packs[1])
	delete(b.objects, b.name(0))
	check("gap mixed 0 to 1", "gap small 0 to 1")
}

// changing is a bucket that changes at once before one of the requests to it.
type changing struct {
	mu       sync.Mutex
	now      objects
	then     objects
	requests int // that are left until the change
}

func (c *changing) next() objects {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.requests--; c.requests < 0 {
		return c.then
	}
	return c.now
}

func (c *changing) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return c.next().List(ctx, prefix)
}

func (c *changing) Read(ctx context.Context, key string, to io.Writer) error {
	return c.next().Read(ctx, key, to)
}

func TestFsckIsNotMisledByARunningCluster(t *testing.T) {
	for name, change := range map[string]func(b *fsckBucket){
		"the compactor replaces every pack": func(b *fsckBucket) {
			var all []*pack.Slice
			for i, directory := range b.packs {
				for _, e := range directory {
					s, err := e.In(b.objects[b.name(i)])
					b.must(nil, err)
					all = append(all, s)
				}
				delete(b.objects, b.name(i))
			}
			b.publish(b.pack(pack.Rewritten, all...))
		},
		"a slice and then a manifest are added": func(b *fsckBucket) {
			s := b.slice(b.mixed, 110, 14)
			s.Stored = pack.MarkID(b.manifest.ID())
			b.pack(pack.Uploaded, s)
			m := *b.manifest
			m.Mark, m.ArchivedEnd, m.NextOffset, m.Packed = 120, 115, 16, append(slices.Clone(m.Packed), PackedRange{b.lineage, 12, 16})
			b.objects[m.Key()] = b.must(m.Encode())
			delete(b.objects, b.manifest.Key())
		},
		"a stream is deleted and partly purged": func(b *fsckBucket) {
			bury(b.t, b.objects, "small", 78)
			b.publish(b.packs[0])
			delete(b.objects, b.name(1))
		},
	} {
		b := newFsckBucket(t)
		before := maps.Clone(b.objects)
		change(b)
		for requests, changed := 0, true; changed; requests++ {
			src := &changing{now: before, then: b.objects, requests: requests}
			r, err := Fsck(t.Context(), src, FsckOptions{Shards: 1})
			if err != nil || len(r.Findings) > 0 || r.Shards != 2 {
				t.Errorf("%s before request %d: report = %+v, %v, want 2 shards and no finding", name, requests, r, err)
			}
			changed = src.requests < 0
		}
	}
}
