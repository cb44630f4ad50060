package tiering

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// delayGets gives downloads a latency. Read-ahead grows only while a reader waits, so without one
// the number of requests depends on the order in which goroutines run. It needs a synctest bubble.
func (w *packedShard) delayGets() {
	w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 10 * time.Millisecond})
}

func (w *packedShard) gets() int64 { return w.b.Count(fault.Get) + w.b.Count(fault.Load) }

// checkManifest compares the leader's manifest with the one that the bucket yields.
func (w *packedShard) checkManifest() {
	w.t.Helper()
	want := *w.manifest
	loaded, err := w.s.LoadManifest(w.t.Context(), w.shard, want.ID())
	w.check(err)
	newest, err := w.s.Newest(w.t.Context(), w.shard, w.lin, want.ID())
	w.check(err)
	for _, got := range []*Manifest{loaded, newest} {
		got, want := *got, want
		if got.Derived && got.Parent.IsZero() { // The slice was joined.
			want.Parent = ManifestID{}
		}
		if a, b := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); a != b {
			w.t.Fatalf("manifest from the bucket = %s, want %s", a, b)
		}
	}
}

// Rows: S10, S13
func TestReadsAcrossSlicesAndSegmentsMatchTheLog(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 2))
			w := newPackedShard(t)
			w.width = 2
			w.share(1)
			for range 20 {
				switch random.IntN(10) {
				case 0, 1:
					w.own(1 + random.IntN(4))
				case 2:
					w.trim(w.start + meta.Offset(random.IntN(int(w.next-w.start)/2+1)))
					w.share(0)
				case 3:
					w.indexUploads()
				case 4:
					w.rewrite(random.IntN(2) == 0)
				case 5:
					w.restart(func(o *Options) { o.CacheBytes = random.Int64N(2) - 1 })
				case 6:
					abandon := w.branch()
					w.share(2)
					abandon()
					if random.IntN(2) == 0 {
						w.share(1)
					} else {
						w.own(1)
					}
				default:
					w.neighbour(fmt.Sprint("other", w.lsn()))
					w.share(random.IntN(4))
				}
				w.checkManifest()
				w.checkAll()
				r := w.reader()
				for at := meta.Micros(1000); at <= w.now+1; at++ {
					want, exists := w.timeOf(at)
					if got, found, err := r.FindTime(t.Context(), at); err != nil || found != exists || found && got != want {
						t.Fatalf("FindTime(%d) = %d, %t (error %v), want %d, %t", at, got, found, err, want, exists)
					}
				}
			}
		})
	}
}

func TestAManifestWithPackedRangesMatchesItsGoldenFile(t *testing.T) {
	w := newPackedShard(t)
	w.share(2)
	w.own(1)
	stored := w.manifest.ID()
	w.share(1)
	if _, err := w.manifest.Encode(); !errors.Is(err, meta.ErrInvalid) || w.manifest.StoredID() != stored {
		t.Errorf("derived manifest: Encode = %v and StoredID = %v, want an invalid argument and %v", err, w.manifest.StoredID(), stored)
	}
	w.branch()()
	w.trim(1)
	w.own(1)
	want := []PackedRange{{w.lin - 1, 1, 4}, {w.lin - 1, 6, 8}}
	if m := w.manifest; !slices.Equal(m.Packed, want) || m.Parent != stored {
		t.Errorf("packed = %v and parent = %v, want %v and %v", m.Packed, m.Parent, want, stored)
	}
	b, err := w.manifest.Encode()
	w.check(err)
	if got, err := DecodeManifest(golden.File(t, 2, "packed-manifest.json", b)); err != nil || !reflect.DeepEqual(got.Packed, want) {
		t.Errorf("decoded manifest = %+v (error %v), want the packed ranges %v", got, err, want)
	}
}

func TestNewSliceNoticesMissingRecords(t *testing.T) {
	w := newPackedShard(t)
	w.append(3)
	w.markSlice()
	m := w.marks[0]
	for start, want := range map[meta.Offset]error{1: meta.ErrCorrupt, 2: nil} {
		m.payload.StartOffset = start
		if _, err := NewSlice(w.shard, m.head, &m.payload, w.vector, walk(w.log[2:4])(t.Context())); !errors.Is(err, want) {
			t.Errorf("batches from offset 2 with start offset %d: error = %v, want %v", start, err, want)
		}
	}
}

func TestAMergeDoesNotSpanPackedRecords(t *testing.T) {
	w := newPackedShard(t)
	w.own(1)
	w.share(1)
	for range leastMerged {
		w.own(1)
	}
	if got := w.manifest.Mergeable(1<<30, Retention{}); len(got) != leastMerged || got[0].FirstOffset != 4 {
		t.Fatalf("mergeable = %+v, want the %d segments from offset 4", got, leastMerged)
	}
	w.share(1)
	inputs := w.manifest.Mergeable(1<<30, Retention{})
	merged := w.merge(inputs)
	w.mark(&merged, inputs...)
	w.write()
	w.checkAll()

	inputs = w.manifest.Segments
	merged = w.merge(inputs)
	m := w.mark(&merged, inputs...)
	if _, err := Next(w.shard, w.manifest, m.head, &m.payload, w.vector); !errors.Is(err, meta.ErrCorrupt) {
		t.Errorf("merge across a packed range: error = %v, want corruption", err)
	}
}

// Rows: S6
func TestLocateNeverAddressesOrSkipsPackedRecords(t *testing.T) {
	w := newPackedShard(t)
	w.own(1)
	w.share(1)
	w.own(1)
	for from, want := range map[meta.Offset]int{0: 1, 2: 0, 3: 0, 4: 1} {
		spans, err := w.s.LocateAll(t.Context(), w.manifest, from, 1<<20)
		if err != nil || len(spans) != want || want > 0 && spans[0].Segment.FirstOffset != from {
			t.Errorf("LocateAll(%d) = %+v (error %v), want %d spans from that offset", from, spans, err, want)
		}
	}
}

func TestRetentionAndSummariesCountSlices(t *testing.T) {
	w := newPackedShard(t)
	w.share(2)
	w.own(1)
	w.share(3)
	w.share(1)
	batch := uint64(w.archived(0)[0].Size())
	want := Summary{Next: 14, ArchivedEnd: w.archivedEnd(), Bytes: 6*batch + uint64(w.manifest.Segments[0].Size), LastAppend: w.now}
	if got, err := w.s.Summarize(t.Context(), w.shard, w.manifest.ID(), nil); err != nil || got != want {
		t.Errorf("summary = %+v (error %v), want %+v", got, err, want)
	}
	for keep, want := range map[Retention]meta.Offset{
		{}: 0, {Records: 10}: 4, {Records: 3}: 6, {Bytes: batch}: 12, {Bytes: batch + 1}: 6, {Age: 4 * time.Microsecond}: 4, {Age: time.Nanosecond}: 12,
	} {
		if got, err := w.s.Retained(t.Context(), w.manifest, keep, w.now); err != nil || got != want {
			t.Errorf("Retained(%+v) = %d (error %v), want %d", keep, got, err, want)
		}
	}
	var ends []meta.Offset
	for run, err := range w.s.Runs(t.Context(), w.manifest, 1) {
		w.check(err)
		ends = append(ends, run.NextOffset)
	}
	if want := []meta.Offset{4, 6, 12, 14}; !slices.Equal(ends, want) {
		t.Errorf("runs end at %v, want %v", ends, want)
	}
	var got []entry.Entry
	for e, err := range w.s.Batches(t.Context(), w.manifest, OffsetRange{3, 8}) {
		w.check(err)
		got = append(got, e)
	}
	sameEntries(t, got, w.archived(0)[1:4])
}

func TestAnOlderMarkIsReadFromAJoinedSliceUpToItsEnd(t *testing.T) {
	w := newPackedShard(t)
	w.share(2)
	older, want := w.manifest, w.archived(0)
	w.share(2)
	w.rewrite(true)
	w.restart()
	r := w.s.NewReader(older, w.refetch)
	defer r.Close()
	got, err := readAll(t.Context(), r, 0, 1<<20)
	w.check(err)
	sameEntries(t, got, want)
	if at, found, err := r.FindTime(t.Context(), w.now); found || err != nil {
		t.Errorf("FindTime after the mark = %d, %t (error %v), want nothing", at, found, err)
	}
	if _, err := w.s.LoadManifest(t.Context(), w.shard, older.ID()); !errors.Is(err, bucket.ErrNotExist) {
		t.Errorf("manifest of a joined mark: error = %v, want that it does not exist", err)
	}
}

func TestRequestsForPackedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPackedShard(t)
		var others []*packedShard
		for i := range 600 {
			others = append(others, w.neighbour(fmt.Sprintf("n%03d", i)))
		}
		w.share(1)
		for range 99 {
			w.share(1)
		}
		w.rewrite(false)
		for range 3 {
			w.share(1)
		}
		step := func(what string, most int64, f func()) {
			t.Helper()
			w.b.ResetCounts()
			f()
			synctest.Wait()
			if got := w.b.Count(fault.Any); got > most {
				t.Errorf("%s took %d requests, want at most %d", what, got, most)
			}
		}
		readFirst := func(o *packedShard) func() {
			return func() {
				o.s = w.s
				p, err := o.reader().Read(t.Context(), 0, 1)
				w.check(err)
				sameEntries(t, p.Entries, o.archived(0)[:1])
			}
		}
		w.restart()
		step("the first read", 2+2+4, readFirst(others[0])) // Two listings, two probes; root, table, page and block.
		step("a read in another page", 2, readFirst(others[599]))
		step("a read in a cached page", 1, readFirst(others[598]))
		w.b.ResetCounts()
		w.delayGets()
		got, err := readAll(t.Context(), w.reader(), 0, 1<<20)
		w.check(err)
		sameEntries(t, got, w.archived(0))
		if synctest.Wait(); w.gets() > 40 {
			t.Errorf("a scan of 100 slices in one pack and 3 in others took %d GETs, want at most 40", w.gets())
		}
		step("an upload and its summary", 1, func() {
			w.share(1)
			_, err := w.s.Summarize(t.Context(), w.shard, w.manifest.ID(), w.manifest)
			w.check(err)
		})
	})
}

// The layout is the worst that joining eight at a time leaves: seven slices of each size.
func TestAYearOfHourlyRecordsTakesAtMost60GETs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPackedShard(t)
		for _, hours := range []int{4096, 512, 64, 8, 1} {
			for i := 0; i < 7 && (hours < 4096 || i < 1); i++ {
				w.share(hours)
			}
		}
		w.indexUploads()
		w.share(8760 - int(w.next/2))
		w.restart()
		m, err := w.s.LoadManifest(t.Context(), w.shard, w.manifest.ID())
		w.check(err)
		w.manifest = m
		w.delayGets()
		got, err := readAll(t.Context(), w.reader(), 0, 1<<20)
		w.check(err)
		sameEntries(t, got, w.archived(0))
		if synctest.Wait(); len(got) != 8760 || w.gets() > 60 {
			t.Errorf("%d batches took %d GETs, want 8760 with at most 60", len(got), w.gets())
		}
	})
}

func TestConcurrentCallersShareARefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPackedShard(t)
		w.share(1)
		w.restart()
		hold := w.b.Hold(fault.Fault{Op: fault.List, Key: pack.Folder, Times: 1})
		var callers sync.WaitGroup
		for range 50 {
			callers.Go(func() {
				if entries, err := w.s.PackIndex().Slices(t.Context(), w.shard); err != nil || len(entries) != 1 {
					t.Errorf("%d entries (error %v), want 1", len(entries), err)
				}
			})
		}
		synctest.Wait()
		hold.Release()
		callers.Wait()
		if lists := w.b.Count(fault.List); lists > 3 || w.gets() != 2 {
			t.Errorf("50 callers took %d listings and %d GETs, want at most 3 and 2", lists, w.gets())
		}
	})
}

func TestAReaderFollowsItsRecordsThroughRewrites(t *testing.T) {
	w := newPackedShard(t, func(o *Options) { o.CacheBytes, o.ReadAhead = -1, -1 })
	for range 4 {
		w.share(1)
	}
	r := w.reader()
	for i, want := range w.archived(0) {
		p, err := r.Read(t.Context(), want.Offset, 1)
		w.check(err)
		sameEntries(t, p.Entries, []entry.Entry{want})
		w.rewrite(i == 1)
	}
	r = w.reader()
	w.trim(4)
	w.share(0)
	w.rewrite(true)
	_, err := r.Read(t.Context(), 0, 1)
	if trimmed, ok := errors.AsType[*meta.OffsetOutOfRange](err); !ok || trimmed.Start != 4 {
		t.Errorf("read of records that were trimmed and dropped: error = %v, want the new start offset 4", err)
	}
}

// Rows: S10
func TestNewestSeesASliceThatMovesDuringTheListing(t *testing.T) {
	w := newPackedShard(t)
	w.share(1)
	w.checkManifest()
	reading := w.s
	w.s = w.open()
	w.share(1)
	hold := w.b.Hold(fault.Fault{Op: fault.List, Key: pack.Folder, Times: 1})
	var newest sync.WaitGroup
	newest.Go(func() {
		if m, err := reading.Newest(t.Context(), w.shard, w.lin, ManifestID{}); err != nil || m == nil || m.NextOffset != 4 {
			t.Errorf("newest manifest = %+v (error %v), want the next offset 4", m, err)
		}
	})
	<-hold.Arrived()
	w.rewrite(true) // It deletes the reader's root and that root's successor.
	hold.Release()
	newest.Wait()
}

func TestSlicesStartsAgainIfAnObjectOfItsViewIsDeleted(t *testing.T) {
	for _, kind := range []pack.Kind{pack.Uploaded, pack.Part} {
		w := newPackedShard(t)
		w.share(1)
		w.indexUploads()
		w.share(1)
		reading := w.open()
		hold := w.b.Hold(fault.Fault{Op: fault.Get, Key: pack.Prefix(1, kind), Times: 1})
		var search sync.WaitGroup
		search.Go(func() {
			if entries, err := reading.PackIndex().Slices(t.Context(), w.shard); err != nil || len(entries) != 1 || entries[0].NextOffset != 4 {
				t.Errorf("deletion in %s: entries = %+v (error %v), want the joined slice", kind, entries, err)
			}
		})
		<-hold.Arrived()
		w.rewrite(true)
		hold.Release()
		search.Wait()
	}
}

func TestSlicesOfSeveralBlocks(t *testing.T) {
	w := newPackedShard(t)
	for range 5 {
		w.now++
		w.put(entry.Batch, kafka(w.next, 2, 400<<10, byte(w.next)))
		w.next += 2
	}
	w.trim(5)
	w.share(0)
	w.checkAll()
	for at := meta.Micros(1000); at <= w.now; at++ {
		want, _ := w.timeOf(at)
		if got, found, err := w.reader().FindTime(t.Context(), at); err != nil || !found || got != want {
			t.Errorf("FindTime(%d) = %d, %t (error %v), want %d", at, got, found, err, want)
		}
	}
}

// Callers take a manifest that does not exist for one that was superseded.
//
// Rows: S14
func TestAbsentManifestsBesideUnreadableObjects(t *testing.T) {
	w := newPackedShard(t)
	w.share(1)
	w.indexUploads()
	indexed := w.manifest.ID()
	w.neighbour("other")
	w.b.Inject(fault.Fault{Op: fault.Get, Key: w.uploadSlices().Key.String(), Before: bucket.ErrDenied, Times: -1})
	w.checkManifest()
	if _, err := w.s.LoadManifest(t.Context(), w.shard, ManifestID{w.lin, 1}); !MayBeAbsent(err) || !errors.Is(err, bucket.ErrRefused) || errors.Is(err, meta.ErrNotFound) {
		t.Errorf("with a refused upload: error = %v, want a refusal that leaves the absence open", err)
	}

	w.remove(w.root.Parts[0].Key.String())
	w.restart()
	_, loadErr := w.s.LoadManifest(t.Context(), w.shard, indexed)
	_, newestErr := w.refetch(t.Context())
	for _, err := range []error{loadErr, newestErr} {
		if !errors.Is(err, meta.ErrCorrupt) || errors.Is(err, bucket.ErrNotExist) {
			t.Errorf("with a missing index part: error = %v, want corruption and not absence", err)
		}
	}
}

// hidingBucket is a bucket whose listings omit one key.
type hidingBucket struct {
	bucket.Bucket
	key atomic.Value
}

func (b *hidingBucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range b.Bucket.List(ctx, prefix, after) {
			if info.Key != b.key.Load() && !yield(info, err) {
				return
			}
		}
	}
}

func (w *packedShard) restartOmitting(key fmt.Stringer) *hidingBucket {
	b := &hidingBucket{Bucket: w.b}
	b.key.Store(key.String())
	w.restart(func(o *Options) { o.Bucket = b })
	return b
}

// wantDamage reads from an offset and expects an error that names an object and a range of offsets.
func (w *packedShard) wantDamage(from meta.Offset, key string, want OffsetRange) {
	w.t.Helper()
	_, err := readAll(w.t.Context(), w.reader(), from, 1<<20)
	if d, ok := errors.AsType[*DamagedError](err); !ok || d.Key != key || (OffsetRange{d.First, d.Next}) != want {
		w.t.Fatalf("read from offset %d: error = %v, want damage of %s at offsets %v", from, err, key, want)
	}
}

// Rows: S10
func TestAnOmittedPackIsAnErrorUntilItIsListed(t *testing.T) {
	for omitted := range 3 {
		w := newPackedShard(t)
		packs := []pack.Ref{w.share(1), w.share(1), w.share(1)}
		b := w.restartOmitting(packs[omitted].Key)
		first := meta.Offset(2 * omitted)
		w.wantDamage(0, pack.Folder, OffsetRange{first, first + 2})
		if at, _, err := w.reader().FindTime(t.Context(), meta.Micros(1001+omitted)); !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("FindTime in omitted pack %d = %d (error %v), want corruption", omitted, at, err)
		}
		after, err := readAll(t.Context(), w.reader(), first+2, 1)
		w.check(err)
		sameEntries(t, after, w.archived(first+2))

		b.key.Store("")
		w.checkAll()
		b.key.Store(packs[omitted].Key.String()) // A pack that was seen once is not forgotten.
		w.checkManifest()
	}
}

// Rows: S10, S13
func TestAMissingSliceIsNotReplacedByADiscardedOne(t *testing.T) {
	w := newPackedShard(t)
	w.share(1)
	abandon := w.branch()
	w.share(3)
	abandon()
	w.share(1)
	lost := w.share(1)
	w.share(1)
	w.remove(lost.Key.String())
	w.restart()
	w.wantDamage(0, pack.Folder, OffsetRange{4, 6})
}

func TestAStoreNoticesTheFirstPackOfAnotherBroker(t *testing.T) {
	w := &packedShard{world: newWorld(t)}
	reading := w.open()
	_, err := reading.PackIndex().Slices(t.Context(), w.shard) // The first look lists the roots, in case the marker is lost.
	w.check(err)
	w.b.ResetCounts()
	if entries, err := reading.PackIndex().Slices(t.Context(), w.shard); err != nil || len(entries) != 0 || w.b.Count(fault.List) != 0 {
		t.Errorf("without packs: %d entries and %d listings (error %v), want none", len(entries), w.b.Count(fault.List), err)
	}
	w.check(w.s.PackIndex().Prepare(t.Context()))
	w.share(1)
	if entries, err := reading.PackIndex().Slices(t.Context(), w.shard); err != nil || len(entries) != 1 {
		t.Errorf("after the first pack: %d entries (error %v), want 1", len(entries), err)
	}
}

func TestAnOmittedRootIsFoundByItsKey(t *testing.T) {
	w := newPackedShard(t)
	upload := w.share(1)
	w.restartOmitting(w.root.Published())
	w.checkManifest()

	w.indexUploads()
	w.restartOmitting(w.root.Published())
	w.b.Inject(fault.Fault{Op: fault.Get, Match: func(c fault.Call) bool { return c.Key == upload.Key.String() && c.Offset == 0 }, Before: bucket.ErrDenied, Times: -1})
	w.checkManifest()
}

// Rows: S5, S14
func TestADamagedSliceAffectsNoOther(t *testing.T) {
	w := newPackedShard(t)
	w.share(1)
	other := w.neighbour("other")
	w.append(1)
	slice := w.markSlice()
	ref := w.uploadSlices(slice)
	w.share(1)
	directory, err := w.s.PackIndex().LoadDirectory(t.Context(), ref)
	w.check(err)
	w.flip(ref.Key, pack.Of(directory, w.shard)[0].At+100)
	w.wantDamage(0, ref.Key.String(), OffsetRange{2, 4})
	other.checkAll()
	w.uploadSlices(slice) // A duplicate takes its place.
	w.checkAll()
}

// Rows: S14
func TestUnreadableSharedObjects(t *testing.T) {
	type objects struct{ indexed, waiting pack.Key }
	refuse := func(w *packedShard, key fmt.Stringer) {
		w.b.Inject(fault.Fault{Key: key.String(), Match: func(c fault.Call) bool { return c.Op != fault.Head }, Before: bucket.ErrDenied, Times: -1})
	}
	for name, c := range map[string]struct {
		spoil func(*packedShard, objects)
		// The errors of a read of the indexed slice and of the waiting one.
		indexed, waiting error
	}{
		"damaged directory": {spoil: func(w *packedShard, o objects) { w.flip(o.waiting, -pack.FooterSize-1) }},
		"damaged root":      {spoil: func(w *packedShard, _ objects) { w.flip(w.root.Published(), 100) }},
		"refused root":      {spoil: func(w *packedShard, _ objects) { refuse(w, w.root.Published()) }},
		"damaged root without a draft": {spoil: func(w *packedShard, _ objects) {
			w.flip(w.root.Published(), 100)
			w.remove(w.root.Draft().String())
		}},
		"no readable root": {spoil: func(w *packedShard, _ objects) {
			w.flip(w.root.Published(), 100)
			w.remove(w.root.Draft().String(), pack.RootID{Generation: 1, Number: 1}.String())
		}},
		"damaged part":         {spoil: func(w *packedShard, _ objects) { w.flip(w.root.Parts[0].Key, 50) }, indexed: meta.ErrCorrupt},
		"missing part":         {spoil: func(w *packedShard, _ objects) { w.remove(w.root.Parts[0].Key.String()) }, indexed: meta.ErrCorrupt},
		"missing indexed pack": {spoil: func(w *packedShard, o objects) { w.remove(o.indexed.String()) }, indexed: meta.ErrCorrupt},
		"refused indexed pack": {spoil: func(w *packedShard, o objects) { refuse(w, o.indexed) }, indexed: bucket.ErrRefused},
		"refused waiting pack": {spoil: func(w *packedShard, o objects) { refuse(w, o.waiting) }, waiting: bucket.ErrRefused},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPackedShard(t)
			var o objects
			o.indexed = w.share(1).Key
			w.indexUploads()
			o.waiting = w.share(1).Key
			other := w.neighbour("other")
			w.uploadSlices()
			c.spoil(w, o)
			w.restart()
			for i, want := range []error{c.indexed, c.waiting} {
				p, err := w.reader().Read(t.Context(), meta.Offset(2*i), 1)
				if !errors.Is(err, want) || errors.Is(err, meta.ErrNotFound) {
					t.Errorf("read of slice %d: error = %v, want %v", i, err, want)
				} else if err == nil {
					sameEntries(t, p.Entries, w.archived(0)[i:i+1])
				}
			}
			other.s = w.s
			other.checkAll()
		})
	}
}

func TestUploadPackRetriesUnderANewKey(t *testing.T) {
	w := newPackedShard(t)
	w.b.Inject(fault.Fault{Op: fault.Put, After: bucket.ErrUnknown})
	w.share(2)
	if keys := w.keys(pack.Prefix(1, pack.Uploaded)); len(keys) != 2 {
		t.Errorf("uploads = %q, want the one with an unknown outcome and another", keys)
	}
	w.checkAll()

	w.b.Inject(fault.Fault{Op: fault.Put})
	var progress atomic.Uint64
	if _, err := w.s.PackIndex().UploadPack(Supervised(t.Context(), &progress), []*pack.Slice{w.markSlice()}); !errors.Is(err, meta.ErrUnavailable) {
		t.Errorf("supervised upload: error = %v, want that of its only attempt", err)
	}
}

func TestALargeDirectoryTakesTwoRequests(t *testing.T) {
	w := newPackedShard(t)
	for i := range 2000 {
		w.neighbour(fmt.Sprint(strings.Repeat("n", 100), i))
	}
	ref := w.uploadSlices()
	w.b.ResetCounts()
	for range 2 {
		if entries, err := w.s.PackIndex().LoadDirectory(t.Context(), ref); err != nil || len(entries) != 2000 || w.gets() != 2 {
			t.Errorf("%d entries with %d GETs (error %v), want 2000 with 2", len(entries), w.gets(), err)
		}
	}
}

func TestDeletingAStreamDropsItsCachedSlices(t *testing.T) {
	w := newPackedShard(t, func(o *Options) { o.ReadAhead = -1 })
	other := w.neighbour("other")
	w.share(1)
	w.checkAll()
	other.checkAll()
	w.s.cache.ForgetFolder(streamFolder + streamPath(w.shard.Stream) + "/" + meta.Hex(w.shard.Incarnation) + "/")
	w.b.ResetCounts()
	if other.checkAll(); w.gets() != 0 {
		t.Errorf("the other stream took %d GETs, want 0", w.gets())
	}
	if w.checkAll(); w.gets() != 1 {
		t.Errorf("the forgotten stream took %d GETs, want 1", w.gets())
	}
}
