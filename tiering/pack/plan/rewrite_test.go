package plan

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
)

// archive is the packs of some streams, as directories, with a compactor that never fails.
type archive struct {
	t       *testing.T
	in      Input // Index, Found and Packs are kept up to date
	newest  map[meta.ShardID]pack.Entry
	times   map[pack.Key]meta.Micros
	keys    uint64
	written int64 // bytes of rewritten packs
	last    outcome
}

func newArchive(t *testing.T, limits Limits) *archive {
	a := &archive{t: t, newest: map[meta.ShardID]pack.Entry{}, times: map[pack.Key]meta.Micros{}}
	a.in = Input{Limits: limits, Now: 1, Written: func(key pack.Key) meta.Micros { return a.times[key] }}
	return a
}

func shardNumber(n int) meta.ShardID {
	return meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: fmt.Sprintf("%04d", n)}, Incarnation: 1}
}

func (a *archive) wait(d time.Duration) { a.in.Now += meta.Micros(d.Microseconds()) }

// slice returns a shard's next slice. It has one record of the given size, unless that is 0.
func (a *archive) slice(shard int, size uint32, start meta.Offset) pack.Entry {
	last := a.newest[shardNumber(shard)]
	e := pack.Entry{StateLen: 50, Header: pack.Header{
		Shard: shardNumber(shard), Lineage: meta.NewLineage(1, 0), FirstMark: last.Mark + 1, Mark: last.Mark + 1, Parent: last.ID(),
		FirstOffset: last.NextOffset, NextOffset: last.NextOffset, StartOffset: max(start, last.StartOffset),
	}}
	if size > 0 {
		e.NextOffset++
		e.FirstTime, e.LastTime, e.Blocks = a.in.Now, a.in.Now, []pack.Block{{Len: size, NextOffset: e.NextOffset, LastTime: a.in.Now}}
	}
	a.newest[e.Shard] = e
	return e
}

func (a *archive) store(kind pack.Kind, entries []pack.Entry) []pack.Entry {
	a.keys++
	key := pack.Key{Generation: 1, Kind: kind, Number: a.keys}
	a.times[key] = a.in.Now
	return newObject(key, entries...).entries
}

func (a *archive) upload(entries ...pack.Entry) pack.Key {
	directory := a.store(pack.Uploaded, entries)
	a.in.Found = append(a.in.Found, directory...)
	return directory[0].Pack
}

// uploadAll uploads a pack with a record of each of the first shards.
func (a *archive) uploadAll(shards int, size uint32) pack.Key {
	var entries []pack.Entry
	for shard := range shards {
		entries = append(entries, a.slice(shard, size, 0))
	}
	return a.upload(entries...)
}

func (a *archive) round() []Rewrite {
	a.t.Helper()
	r := beginRound(a.in)
	rewrites := r.rewrites()
	var written []pack.Entry
	for _, w := range rewrites {
		for _, output := range w.Outputs {
			var entries []pack.Entry
			var size int64
			for _, run := range output {
				e := joined(run)
				for i := len(e.Blocks) - 1; i > 0; i-- { // As pack.Join does, make blocks of up to 1 MiB.
					if b := &e.Blocks[i]; b.Len+e.Blocks[i-1].Len <= 1<<20 {
						b.Len += e.Blocks[i-1].Len
						e.Blocks = slices.Delete(e.Blocks, i-1, i)
					}
				}
				if len(e.Blocks) > 0 && e.FirstOffset == run.Slices[0].FirstOffset && len(run.Slices[0].Blocks) > 0 {
					e.FirstTime = run.Slices[0].FirstTime
				}
				entries, size = append(entries, e), size+e.Size()
			}
			if limit := a.in.Limits.withDefaults().PackBytes; size > limit {
				a.t.Fatalf("an output has %d bytes, want at most %d", size, limit)
			}
			written, a.written = append(written, a.store(pack.Rewritten, entries)...), a.written+size
		}
	}
	a.last = r.finish(written)
	a.in.Index, a.in.Found, a.in.Packs = a.last.Index, nil, newRoot(pack.RootID{}, 0, a.last.Index, nil).Packs
	return rewrites
}

// extents returns the slices that a reader of a whole shard reads.
func (a *archive) extents(shard int) []pack.Extent {
	a.t.Helper()
	e := a.newest[shardNumber(shard)]
	entries := pack.Of(a.in.Index, e.Shard)
	if gaps := Gaps(entries, e.Lineage, Range{e.StartOffset, e.NextOffset}); len(gaps) > 0 || State(entries, e.ID()) == nil {
		a.t.Fatalf("shard %d lacks the offsets %v or its state", shard, gaps)
	}
	return pack.Resolve(entries, e.Lineage, e.StartOffset, e.NextOffset)
}

func (a *archive) wantKept(key pack.Key, want bool) {
	a.t.Helper()
	if got := slices.Contains(a.last.Keep, key); got != want {
		a.t.Fatalf("pack %d is kept: %v, want %v", key.Number, got, want)
	}
}

func TestAYearOfHourlyRecordsLiesInFewSlices(t *testing.T) {
	for _, c := range []struct {
		name   string
		shards int
		limits Limits
	}{
		{"in small packs", 1, Limits{}},
		{"in full packs", 8, Limits{PackBytes: 1 << 20}},
	} {
		t.Run(c.name, func(t *testing.T) {
			const size, hours = 100, 365 * 24
			a := newArchive(t, c.limits)
			most := 0
			for hour := range hours {
				a.uploadAll(c.shards, size)
				if a.wait(time.Hour); hour%4 == 3 {
					a.round()
					most = max(most, len(a.extents(0)), len(a.extents(c.shards-1)))
				}
			}
			copies := a.written / int64(c.shards*size*hours)
			t.Logf("at most %d slices, %d packs at the end, %d bytes written for each byte", most, len(a.last.Keep), copies)
			if most > 50 || copies > 12 {
				t.Errorf("a shard had up to %d slices and its bytes were written %d times, want at most 50 and 12", most, copies)
			}
			for range 3 {
				a.round()
			}
			if a.last.Changed {
				t.Error("the third round without uploads changes the index, want it to have no work")
			}
		})
	}
}

func TestARoundStaysWithinItsLimits(t *testing.T) {
	a := newArchive(t, Limits{RoundPacks: 20, GroupBytes: 100 << 10})
	for range 50 {
		a.uploadAll(1, 10<<10)
	}
	inputs := 0
	for _, w := range a.round() {
		if inputs += len(w.Inputs); len(w.Inputs) > 9 {
			t.Errorf("a rewrite has %d inputs of more than 10 KiB each, want at most 100 KiB", len(w.Inputs))
		}
	}
	if inputs != 20 {
		t.Errorf("the round rewrites %d packs, want 20", inputs)
	}
	a.extents(0)
}

func TestAFullSliceGetsAPackOfItsOwn(t *testing.T) {
	a := newArchive(t, Limits{})
	for range 8 {
		a.upload(a.slice(0, 1<<20, 0), a.slice(1, 10, 0))
	}
	a.round()
	full := a.extents(0)
	if len(full) != 1 || len(a.last.Keep) != 2 || a.extents(1)[0].Pack == full[0].Pack {
		t.Fatalf("got %d slices of the large stream and %d packs, want one slice in a pack of its own", len(full), len(a.last.Keep))
	}
	for range 100 {
		a.uploadAll(1, 1<<20)
		a.round()
	}
	a.wantKept(full[0].Pack, true)
}

func TestAJoinHoldsAnEighthOfTheRetention(t *testing.T) {
	for _, c := range []struct {
		keep Retention
		want int
	}{
		{Retention{}, 1},
		{Retention{Age: 8 * time.Hour}, 8},
		{Retention{Records: 32}, 4},
		{Retention{Bytes: 8 * 800}, 2},
		{Retention{Records: 7}, 16},
	} {
		a := newArchive(t, Limits{})
		a.in.Retention = func(*pack.Entry) Retention { return c.keep }
		for range 16 {
			a.uploadAll(1, 100)
			a.wait(time.Hour)
		}
		if a.round(); len(a.extents(0)) != c.want {
			t.Errorf("with %+v, 16 slices become %d, want %d", c.keep, len(a.extents(0)), c.want)
		}
	}
}

// Rows: S11
func TestAJoinEndsAtAMarkThatASnapshotNames(t *testing.T) {
	a := newArchive(t, Limits{})
	for range 8 {
		a.uploadAll(1, 100)
	}
	pin := Pin{pack.MarkID{Lineage: meta.NewLineage(1, 0), Mark: 3}, 3}
	a.in.Pins = map[meta.ShardID][]Pin{shardNumber(0): {pin}}
	a.round()
	if len(a.last.Keep) != 1 || len(a.last.Index) != 2 || State(a.last.Index, pin.ID) == nil {
		t.Errorf("got %d packs with %+v, want one pack with two slices, of which the first has the state of mark 3", len(a.last.Keep), a.last.Index)
	}
}

// A restore without a root can miss a cut. The manifests of its lineage may still list earlier records.
// Rows: S9
func TestALineageWithoutItsCutKeepsEarlierRecords(t *testing.T) {
	a := newArchive(t, Limits{})
	earlier := a.uploadAll(1, 100)
	e := a.slice(0, 100, 0)
	e.Lineage = meta.NewLineage(2, 0)
	e.Parent = pack.MarkID{Lineage: e.Lineage, Mark: 1}
	a.upload(e)
	a.round()
	a.wantKept(earlier, true)

	a.upload(pack.Entry{Header: pack.Cut(e.Shard, e.Lineage, pack.MarkID{}, 0)})
	a.round()
	a.wantKept(earlier, false)
}

// Rows: S12
func TestWhenUnneededBytesGo(t *testing.T) {
	for _, c := range []struct {
		name          string
		gone, staying uint32 // the sizes of two streams in one pack
		fate          Fate   // of the first; it is trimmed if it is live
		after         time.Duration
	}{
		{"purged", 10, 9 << 20, Purged, 0},
		{"deleted from a small pack", 10, 1 << 20, Deleted, 0},
		{"deleted from a large pack", 10, 9 << 20, Deleted, 12 * time.Hour},
		{"trimmed", 10, 1 << 20, Live, 7 * 24 * time.Hour},
		{"half of the pack trimmed", 2 << 20, 1 << 20, Live, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newArchive(t, Limits{})
			key := a.upload(a.slice(0, c.gone, 0), a.slice(1, c.staying, 0))
			a.round()
			a.upload(a.slice(0, 0, 1))
			a.in.Fate = func(id meta.ShardID) Fate { return c.fate * Fate(bit(id == shardNumber(0))) }
			if c.after > 0 {
				a.wait(c.after - time.Second)
				a.round()
				a.wantKept(key, true)
				if got := len(a.last.Purging) == 1; got != (c.fate != Live) {
					t.Errorf("Purging = %v, want the shard in it only if it is deleted", a.last.Purging)
				}
				a.wait(time.Second)
			}
			a.round()
			a.wantKept(key, false)
			if a.extents(1); len(a.last.Purging) > 0 {
				t.Errorf("Purging = %v, want none", a.last.Purging)
			}
		})
	}
}

// Rows: S14
func TestSoundSlicesLeaveADamagedPackOnce(t *testing.T) {
	a := newArchive(t, Limits{})
	damaged, sound := a.uploadAll(3, 100), a.uploadAll(3, 100)
	a.in.Damaged = func(e *pack.Entry) bool { return e.Pack == damaged && e.Shard == shardNumber(0) }
	a.in.Fate = func(id meta.ShardID) Fate { return Purged * Fate(bit(id == shardNumber(2))) }
	a.round()
	a.wantKept(damaged, true)
	a.wantKept(sound, false)
	if want := []Purging{{Shard: shardNumber(2), Damaged: true}}; !slices.Equal(a.last.Purging, want) {
		t.Errorf("Purging = %v, want %v", a.last.Purging, want)
	}
	elsewhere := slices.DeleteFunc(slices.Clone(pack.Of(a.in.Index, shardNumber(1))), func(e pack.Entry) bool { return e.Pack == damaged })
	if gaps := Gaps(elsewhere, meta.NewLineage(1, 0), Range{0, 2}); len(gaps) > 0 {
		t.Errorf("the offsets %v of a sound stream are only in the damaged pack", gaps)
	}
	if a.round(); a.last.Changed {
		t.Error("the second round changes the index, want it to have no work")
	}
}

func TestAPurgeReportsPacksThatAreNotInherited(t *testing.T) {
	a := newArchive(t, Limits{})
	key := a.uploadAll(1, 100)
	a.in.Foreign, a.in.Fate = func(pack.Key) bool { return true }, func(meta.ShardID) Fate { return Purged }
	a.round()
	a.wantKept(key, true)
	if want := []Purging{{Shard: shardNumber(0), Foreign: true}}; !slices.Equal(a.last.Purging, want) {
		t.Errorf("Purging = %v, want %v", a.last.Purging, want)
	}
}

// Rows: S9
func TestAnIncompleteIndexStopsDeletion(t *testing.T) {
	a := newArchive(t, Limits{})
	first, second := a.uploadAll(1, 100), a.uploadAll(1, 100)
	a.round()
	a.in.Index, a.in.Fate = a.in.Index[1:], func(meta.ShardID) Fate { return Purged }
	a.round()
	if !slices.Equal(a.last.Incomplete, []pack.Key{first}) || !slices.Equal(a.last.Keep, []pack.Key{first, second}) {
		t.Errorf("Incomplete = %v and Keep = %v, want the first pack and both", a.last.Incomplete, a.last.Keep)
	}
}

// The explorer joins entries without their bytes. This compares that with the real join, and the
// planned size with the real one.
func TestRunsAgreeWithRealJoins(t *testing.T) {
	const records, lineage = 4, 2 << 32
	var real []*pack.Slice
	for o := range meta.Offset(records) {
		payload := make([]byte, 600<<10) // Each batch is a block.
		binary.BigEndian.PutUint64(payload, uint64(o))
		payload[16] = 2 // The magic of a record batch.
		lsn := meta.LSN(2*o + 2)
		h := pack.Header{Shard: subject, Lineage: lineage, Mark: lsn + 1, Parent: pack.MarkID{Lineage: lineage, Mark: lsn - 1}, FirstLSN: lsn - 1, NextLSN: lsn + 1, NextOffset: o + 1}
		if o == 0 {
			h.Parent.Lineage = 1 << 32
		}
		s, err := pack.NewSlice(h, func(yield func(entry.Entry, error) bool) {
			yield(entry.Entry{Header: entry.Header{Kind: entry.Batch, Level: 1, Lineage: lineage, Epoch: 1, LSN: lsn, Offset: o, Time: meta.Micros(o + 1)}, Payload: payload}, nil)
		}, []byte("state"))
		if err != nil {
			t.Fatal(err)
		}
		real = append(real, s)
	}
	for from := range meta.Offset(records + 1) {
		for _, state := range []bool{false, true} {
			run := Run{From: from}
			for _, s := range real {
				run.add(&slot{Entry: &s.Entry, needed: true, state: state, from: from})
			}
			want, err := pack.Join(real, from, state)
			if err != nil {
				t.Fatal(err)
			}
			got := joined(run)
			if !state {
				got.StateCRC = want.StateCRC
			}
			if !reflect.DeepEqual(got, want.Entry) || run.size < want.Size() {
				t.Errorf("from %d: the model makes %+v of at most %d bytes, want %+v of %d", from, got, run.size, want.Entry, want.Size())
			}
		}
	}
}
