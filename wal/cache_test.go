package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

type testAccount struct {
	allowance int64
	used      atomic.Int64
}

func (a *testAccount) Allowance() int64 { return a.allowance }
func (a *testAccount) Add(bytes int64)  { a.used.Add(bytes) }

func openCached(t *testing.T, allowance int64) (*rig, *testAccount) {
	account := &testAccount{allowance: allowance}
	opts := testOptions(vfstest.NewMem(1))
	opts.FileSize, opts.Budget, opts.Cache = 4<<20, 64<<20, account
	return open(t, opts), account
}

// interleave appends small entries to two shards in turn, so that each has an extent of its own.
func (r *rig) interleave(count int) ShardNumber {
	first, second := r.bind(1), r.bind(2)
	for range count {
		r.add(first, 1, 200)
		r.add(second, 1, 200)
	}
	return first
}

// readWhole reads a shard from its first entry, and reports whether that needed the files.
func (r *rig) readWhole(n ShardNumber, want int) (fromFiles bool) {
	r.t.Helper()
	cursor := &Cursor{Cache: true, Room: func(n int) []byte {
		fromFiles = true
		return make([]byte, n)
	}}
	entries, err := r.log.ReadOn(n, 1, 1<<20, cursor)
	if err != nil || len(entries) != want {
		r.t.Fatalf("the read returned %d entries and the error %v, want %d entries", len(entries), err, want)
	}
	return fromFiles
}

func TestTheFirstReadOfRecentEntriesNeedsNoFile(t *testing.T) {
	r, _ := openCached(t, 1<<20)
	if r.readWhole(r.interleave(200), 200) {
		t.Error("the first read after the appends used the files, want only the cache")
	}
}

func TestBlocksGrowWithTheirShard(t *testing.T) {
	r, account := openCached(t, 1<<20)
	n := r.interleave(500)
	r.log.mu.Lock()
	blocks := len(r.log.index.byNumber[n].cached)
	r.log.mu.Unlock()
	if blocks > 20 {
		t.Errorf("500 entries lie in %d blocks, want at most 20", blocks)
	}
	if used, entries := account.used.Load(), int64(2*500*(200+entry.HeaderSize)); used > entries*3/2 {
		t.Errorf("the cache is charged %d bytes for entries of %d, want at most half as much again", used, entries)
	}
}

func TestTheThirdReadOfScatteredEntriesNeedsNoFile(t *testing.T) {
	r, _ := openCached(t, 1<<20)
	n := r.interleave(200)
	r = r.reopen(true)
	if !r.readWhole(n, 200) {
		t.Fatal("the first read after a start used no file, want the files")
	}
	r.readWhole(n, 200)
	if r.readWhole(n, 200) {
		t.Error("the third read used the files, want only the cache")
	}
}

func TestScansOfMoreThanTheCacheHoldsLeaveItAlone(t *testing.T) {
	r, account := openCached(t, 64<<10)
	var shards []ShardNumber
	for i := range 8 {
		shards = append(shards, r.bind(i))
	}
	for range 100 {
		for _, n := range shards {
			r.add(n, 1, 200)
		}
	}
	r.log.ShrinkCache(0)
	for range 3 {
		for _, n := range shards {
			r.readWhole(n, 100)
		}
	}
	if used := account.used.Load(); used != 0 {
		t.Errorf("the cache is charged %d bytes after the scans, want 0", used)
	}
}

func TestRemovedEntriesLeaveTheCache(t *testing.T) {
	for name, remove := range map[string]func(*rig, ShardNumber){
		"truncate": func(r *rig, n ShardNumber) { r.must(r.write(n, Record{Kind: Truncate})) },
		"base":     func(r *rig, n ShardNumber) { r.must(r.write(n, Record{Kind: Base, LSN: 500})) },
		"forget":   func(r *rig, n ShardNumber) { r.must(r.write(n, Record{Kind: Forget})) },
		"drop":     func(r *rig, n ShardNumber) { r.log.Drop(n, 101) },
		"shrink":   func(r *rig, _ ShardNumber) { r.log.ShrinkCache(0) },
	} {
		t.Run(name, func(t *testing.T) {
			r, account := openCached(t, 1<<20)
			n := r.bind(1)
			r.add(n, 100, 200)
			if used := account.used.Load(); used < 100*200 {
				t.Fatalf("the cache is charged %d bytes, want at least those of its entries", used)
			}
			remove(r, n)
			if used := account.used.Load(); used != 0 {
				t.Errorf("the cache is charged %d bytes afterwards, want 0", used)
			}
		})
	}
}

func TestAReadDoesNotJoinCachedEntriesWithTheirReplacements(t *testing.T) {
	r, _ := openCached(t, 1<<20)
	n := r.bind(1)
	r.add(n, 2, 200)
	r.add(n, 1, 2*maxCachedEntry)
	view := r.log.viewCache(nil, n, 1, 1<<20)
	r.must(r.write(n,
		Record{Kind: Truncate, LSN: 1},
		Record{Kind: Entry, Entry: entryAt(2, []byte("replacement"))},
		Record{Kind: Entry, Entry: entryAt(3, []byte("replacement"))},
	))
	got, err := r.log.readView(view, n, 1, 1<<20, new(Cursor))
	r.must(err)
	if len(got) != 2 {
		t.Errorf("the read returned %d entries, want only the 2 that were cached when it began", len(got))
	}
}

func TestAReadDoesNotCacheEntriesThatWereReplacedMeanwhile(t *testing.T) {
	r, _ := openCached(t, 1<<20)
	n := r.interleave(10)
	r.log.ShrinkCache(0)
	r.readWhole(n, 10) // Only a repeated read fills the cache.
	replacement := entryAt(10, []byte("replacement"))
	_, err := r.log.ReadOn(n, 1, 1<<20, &Cursor{Cache: true, Room: func(size int) []byte {
		r.must(r.write(n, Record{Kind: Truncate, LSN: 9}, Record{Kind: Entry, Entry: replacement}))
		r.log.mu.Lock()
		defer r.log.mu.Unlock()
		r.log.index.cache.shrink(0) // ShrinkCache would also forget the first read.
		return make([]byte, size)
	}})
	r.must(err)
	got, err := r.log.Read(n, 10, 1)
	r.must(err)
	if !bytes.Equal(got[0].Payload, replacement.Payload) {
		t.Error("entry 10 is the truncated one, want its replacement")
	}
}

func TestTheCacheAnswersAsTheFilesDo(t *testing.T) {
	for seed := range sized[uint64](8, 2) {
		random := rand.New(rand.NewPCG(seed, 1))
		r, account := openCached(t, 4<<10<<random.IntN(7))
		for range 1000 {
			n := r.bind(random.IntN(3))
			r.changeAtRandom(random, n)
			start, end := r.log.Bounds(n)
			from := start - 1 + meta.LSN(random.IntN(int(end-start)+3))
			most := 1 << random.IntN(17)
			for range 3 { // The second read fills the cache, and the third uses that.
				r.compareRead(n, from, most)
			}
			if used := account.used.Load(); used > account.allowance {
				t.Fatalf("seed %d: the cache holds %d bytes, want at most %d", seed, used, account.allowance)
			}
		}
	}
}

func (r *rig) changeAtRandom(random *rand.Rand, n ShardNumber) {
	start, end := r.log.Bounds(n)
	within := start + meta.LSN(random.IntN(int(end-start)+1))
	switch choice := random.IntN(100); {
	case choice < 2:
		r.must(r.write(n, Record{Kind: Truncate, LSN: within - 1}))
	case choice < 3:
		r.must(r.write(n, Record{Kind: Base, LSN: end + 3}))
	case choice < 5:
		r.log.Drop(n, within)
	case choice < 8:
		r.log.ShrinkCache(random.Int64N(8 << 10))
	case choice < 12:
		r.add(n, 1, maxCachedEntry+random.IntN(100))
	default:
		r.add(n, 1+random.IntN(3), random.IntN(600))
	}
}

// compareRead checks a read against the files.
func (r *rig) compareRead(n ShardNumber, from meta.LSN, most int) {
	r.t.Helper()
	got, err := r.log.ReadOn(n, from, most, &Cursor{Cache: true})
	want, wantErr := r.log.readOn(n, from, 1<<20, &Cursor{})
	if errors.Is(wantErr, ErrNotLocal) {
		isKind(r.t, err, ErrNotLocal)
		return
	}
	r.must(errors.Join(err, wantErr))
	if len(got) > len(want) || len(got) == 0 && len(want) > 0 {
		r.t.Fatalf("a read at %d returned %d entries, and the files have %d", from, len(got), len(want))
	}
	size := 0
	for i, e := range got {
		if e.Header != want[i].Header || !bytes.Equal(e.Payload, want[i].Payload) {
			r.t.Fatalf("entry %d differs from the one in the files", want[i].LSN)
		}
		size += entry.HeaderSize + len(e.Payload)
	}
	if len(got) > 1 && size > most {
		r.t.Fatalf("a read of at most %d bytes returned %d entries with %d", most, len(got), size)
	}
}
