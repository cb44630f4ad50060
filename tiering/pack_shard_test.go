package tiering

import (
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
)

// packedShard is a world whose shard can also have slices, with a minimal compactor.
type packedShard struct {
	*world
	root  *pack.Root
	index []pack.Entry
	extra []*pack.Slice // of other shards; they go into the next upload
}

func newPackedShard(t *testing.T, opts ...func(*Options)) *packedShard {
	w := &packedShard{world: newWorld(t, opts...), root: &pack.Root{Generation: 1}}
	w.publishIndex(nil)
	w.check(w.s.Ownership().PutMarker(t.Context()))
	return w
}

func (w *packedShard) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// markSlice commits a slice mark for everything that is not archived.
func (w *packedShard) markSlice() *pack.Slice {
	w.t.Helper()
	p := entry.MarkPayload{Start: w.archivedEnd(), End: w.lsn() + 1, StartOffset: w.start, Level: 1, Row: []byte("row"), Slice: &entry.Slice{NextOffset: w.next}}
	p.State = fmt.Appendf(nil, "state to %d", p.End-1)
	if m := w.manifest; m != nil {
		p.Parent, p.Slice.ParentLineage, p.Slice.FirstOffset = m.Mark, m.Lineage, m.NextOffset
		p.Slice.ManifestLineage, p.Slice.ManifestMark = m.StoredID().Lineage, m.StoredID().Mark
	}
	head := w.put(entry.Mark, nil)
	w.marks = append(w.marks, mark{head, p})
	slice, err := NewSlice(w.shard, head, &p, w.vector, walk(w.log[p.Start-1:p.End-1])(w.t.Context()))
	w.check(err)
	step, err := Next(w.shard, w.manifest, head, &p, w.vector)
	w.check(err)
	w.manifest = step.Manifest
	return slice
}

// share appends batches and archives them as a slice.
func (w *packedShard) share(batches int) pack.Ref {
	w.t.Helper()
	w.append(batches)
	return w.uploadSlices(w.markSlice())
}

func (w *packedShard) uploadSlices(content ...*pack.Slice) pack.Ref {
	w.t.Helper()
	w.clock.advance(1000)
	ref, err := w.s.PackIndex().UploadPack(w.t.Context(), append(content, w.extra...))
	w.check(err)
	w.extra = nil
	return ref
}

// own appends batches and archives them as a segment.
func (w *packedShard) own(batches int) {
	w.t.Helper()
	w.append(batches)
	w.archive()
}

// neighbour adds a slice of another stream to the next upload, and returns that stream's world.
func (w *packedShard) neighbour(name string) *packedShard {
	other := &packedShard{world: &world{t: w.t, b: w.b, s: w.s, clock: w.clock, shard: shardNamed(name, 78), lin: w.lin, now: 1000}}
	other.elect()
	other.append(1)
	w.extra = append(w.extra, other.markSlice())
	return other
}

// indexUploads publishes a root that has indexed all uploads.
func (w *packedShard) indexUploads() {
	w.t.Helper()
	uploads, err := w.s.PackIndex().ListPacks(w.t.Context(), pack.Prefix(1, pack.Uploaded))
	w.check(err)
	packs := slices.Clone(w.root.Packs)
	for _, ref := range uploads {
		if !w.root.Knows(ref.Key) {
			entries, err := w.s.PackIndex().LoadDirectory(w.t.Context(), ref)
			w.check(err)
			w.index, packs = append(w.index, entries...), append(packs, ref)
		}
	}
	w.publishIndex(packs)
}

// rewrite moves all slices into one new pack, and deletes everything that this supersedes. It
// joins the adjacent slices of a lineage if join is set.
func (w *packedShard) rewrite(join bool) {
	w.t.Helper()
	w.indexUploads()
	var content []*pack.Slice
	for i := range w.index {
		s, err := w.s.PackIndex().LoadSlice(w.t.Context(), &w.index[i])
		w.check(err)
		if n := len(content) - 1; join && n >= 0 && content[n].Shard == s.Shard && content[n].Lineage == s.Lineage && content[n].ID() == s.Parent {
			content[n], err = pack.Join([]*pack.Slice{content[n], s}, s.StartOffset, true)
			w.check(err)
		} else {
			content = append(content, s)
		}
	}
	superseded := append(w.keys(pack.RootFolder), w.keys(pack.Folder)...)
	key, err := w.s.PackIndex().NewKey(pack.Rewritten, w.root.Number+1)
	w.check(err)
	ref, directory, err := w.s.PackIndex().PutPack(w.t.Context(), key, content)
	w.check(err)
	w.index = directory
	w.publishIndex([]pack.Ref{ref})
	w.remove(superseded...)
}

func (w *packedShard) publishIndex(packs []pack.Ref) {
	w.t.Helper()
	pack.Sort(w.index)
	slices.SortFunc(packs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
	w.root = &pack.Root{Generation: 1, Number: w.root.Number + 1, Packs: packs}
	var err error
	w.root.Parts, err = w.s.PackIndex().PutParts(w.t.Context(), w.root.Number, w.index)
	w.check(err)
	w.check(w.s.PackIndex().PutDraft(w.t.Context(), w.root))
	w.check(w.s.PackIndex().PutRoot(w.t.Context(), w.root))
}

func (w *packedShard) remove(keys ...string) {
	w.t.Helper()
	w.check(w.b.Delete(w.t.Context(), keys))
}

// restart replaces the store by one that has cached nothing, and resets the counts of requests.
func (w *packedShard) restart(opts ...func(*Options)) {
	w.t.Helper()
	random := w.s.opt.Rand
	w.check(w.s.Close())
	w.s = w.open(append(opts, func(o *Options) { o.Rand = random })...)
	w.b.ResetCounts()
}

// flip damages one byte of an object. A negative position counts from the end.
func (w *packedShard) flip(key fmt.Stringer, at int64) {
	w.t.Helper()
	w.overwrite(key.String(), func(b []byte) []byte {
		b[(at+int64(len(b)))%int64(len(b))] ^= 1
		return b
	})
}

// branch returns a function that abandons everything after the current mark for a new lineage.
func (w *packedShard) branch() (abandon func()) {
	was := *w.world
	return func() {
		lineage := w.lin + 1
		w.log, w.marks, w.vector = slices.Clone(was.log), slices.Clone(was.marks), slices.Clone(was.vector)
		w.lin, w.manifest, w.next, w.start = lineage, was.manifest, was.next, was.start
		w.elect()
	}
}

// timeOf returns the first readable archived offset that was not appended before t.
func (w *packedShard) timeOf(t meta.Micros) (meta.Offset, bool) {
	for _, e := range w.archived(0) {
		if e.Time >= t {
			return max(e.Offset, w.start), true
		}
	}
	return 0, false
}
