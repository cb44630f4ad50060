package tiering

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// readCost is what some reads cost.
type readCost struct {
	requests int
	bytes    int
	copied   int // Bytes that reached the caller in other memory than the bucket had filled.
}

// meteredBucket delays and counts range requests, and remembers the memory of their responses.
type meteredBucket struct {
	bucket.Bucket
	delay time.Duration

	mu      sync.Mutex
	cost    readCost
	buffers [][]byte
}

func (b *meteredBucket) Get(ctx context.Context, key string, at, n int64) (data []byte, err error) {
	err = b.Parts(ctx, key, at, []int64{n}, bucket.Fresh, func(_ int, part []byte) { data = part })
	return data, err
}

func (b *meteredBucket) Parts(ctx context.Context, key string, at int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	b.mu.Lock()
	b.cost.requests++
	b.cost.bytes += int(bucket.Sum(lengths))
	b.mu.Unlock()
	time.Sleep(b.delay)
	return b.Bucket.Parts(ctx, key, at, lengths, buffer, func(i int, part []byte) {
		b.mu.Lock()
		b.buffers = append(b.buffers, part)
		b.mu.Unlock()
		each(i, part)
		time.Sleep(time.Microsecond) // The reader sees each part before the next, so the counts are repeatable.
	})
}

// delivered records bytes that have reached the caller.
func (b *meteredBucket) delivered(data []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	address := uintptr(unsafe.Pointer(&data[0]))
	for _, buffer := range b.buffers {
		start := uintptr(unsafe.Pointer(&buffer[0]))
		if start <= address && address < start+uintptr(len(buffer)) {
			return
		}
	}
	b.cost.copied += len(data)
}

// meteredStore is a store with an empty cache on a metered bucket.
type meteredStore struct {
	w      *world
	store  *Store
	bucket *meteredBucket
}

// readPages reads some pages of about one block each, or fewer if the archive ends.
func (m meteredStore) readPages(r *Reader, from meta.Offset, pages int) {
	for range pages {
		page, err := r.Read(m.w.t.Context(), from, 1000)
		if err != nil {
			m.w.t.Fatalf("read at offset %d: %v", from, err)
		}
		for _, e := range page.Entries {
			m.bucket.delivered(e.Payload)
		}
		r.Release()
		if page.End {
			return
		}
		from = page.Next
		time.Sleep(10 * time.Microsecond)
	}
}

// readRange reads the first segment with [Store.Blocks].
func (m meteredStore) readRange() {
	spans, err := m.store.LocateAll(m.w.t.Context(), m.w.manifest, 0, 1<<30)
	if err != nil {
		m.w.t.Fatal(err)
	}
	for data, err := range m.store.Blocks(m.w.t.Context(), spans[0].Span) {
		if err != nil {
			m.w.t.Fatal(err)
		}
		m.bucket.delivered(data)
		time.Sleep(10 * time.Microsecond)
	}
}

func TestCostOfReads(t *testing.T) {
	patterns := map[string]func(meteredStore, *Reader){
		"sequential": func(m meteredStore, r *Reader) { m.readPages(r, 0, 1000) },
		"one page":   func(m meteredStore, r *Reader) { m.readPages(r, 100, 1) },
		"short":      func(m meteredStore, r *Reader) { m.readPages(r, 100, 4) },
		"seek": func(m meteredStore, r *Reader) {
			m.readPages(r, 0, 10)
			m.readPages(r, 900, 3)
		},
		"range twice": func(m meteredStore, _ *Reader) {
			m.readRange()
			m.readRange()
		},
		"bulk": func(m meteredStore, _ *Reader) {
			for _, entries := range ReadSegments(m.w.t.Context(), m.store, m.w.manifest.Segments) {
				for e, err := range entries {
					if err != nil {
						m.w.t.Fatal(err)
					}
					m.bucket.delivered(e.Payload)
				}
			}
		},
	}
	setups := map[string]struct {
		delay  time.Duration
		cache  int64
		packed bool
	}{
		"nearby":      {delay: time.Millisecond},
		"distant":     {delay: 40 * time.Millisecond},
		"overloaded":  {delay: 2 * time.Second},
		"small cache": {delay: time.Millisecond, cache: 64_000},
		"no cache":    {delay: time.Millisecond, cache: -1},
		"packs":       {delay: time.Millisecond, packed: true},
	}
	for _, c := range []struct {
		setup, pattern  string
		requests, bytes int // The most that the pattern may cost.
	}{
		{"nearby", "sequential", 48, 234_390},
		{"nearby", "one page", 3, 12_531},
		{"nearby", "short", 6, 16_803},
		{"nearby", "seek", 13, 36_454},
		{"nearby", "range twice", 23, 234_390},
		{"nearby", "bulk", 302, 234_390},
		{"distant", "sequential", 44, 234_390},
		{"distant", "one page", 3, 12_531},
		{"distant", "short", 12, 59_523},
		{"distant", "seek", 16, 77_750},
		{"distant", "range twice", 23, 234_390},
		{"distant", "bulk", 302, 234_390},
		{"overloaded", "sequential", 77, 234_390},
		{"overloaded", "one page", 2, 11_107},
		{"overloaded", "short", 4, 18_227},
		{"overloaded", "seek", 10, 42_150},
		{"overloaded", "range twice", 41, 234_390},
		{"overloaded", "bulk", 302, 234_390},
		{"small cache", "sequential", 47, 234_390},
		{"small cache", "one page", 3, 12_531},
		{"small cache", "short", 6, 16_803},
		{"small cache", "seek", 13, 36_454},
		{"small cache", "range twice", 5, 244_785},
		{"small cache", "bulk", 302, 234_390},
		{"no cache", "sequential", 302, 234_390},
		{"no cache", "one page", 3, 11_819},
		{"no cache", "short", 6, 13_955},
		{"no cache", "seek", 17, 31_470},
		{"no cache", "range twice", 6, 255_180},
		{"no cache", "bulk", 302, 234_390},
		{"packs", "sequential", 18, 236_666},
		{"packs", "one page", 3, 16_377},
		{"packs", "short", 4, 19_937},
		{"packs", "seek", 8, 37_969},
	} {
		t.Run(c.setup+"/"+c.pattern, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				setup := setups[c.setup]
				w := newPackedShard(t)
				if setup.packed {
					for range 60 {
						w.share(10)
					}
					w.rewrite(false)
				} else {
					w.own(300)
					w.own(300)
				}
				metered := &meteredBucket{Bucket: w.b, delay: setup.delay}
				s := w.open(func(o *Options) {
					o.Bucket = metered
					o.CacheBytes = setup.cache
				})
				r := s.NewReader(w.manifest, w.refetch)
				defer r.Close()
				patterns[c.pattern](meteredStore{w.world, s, metered}, r)
				time.Sleep(time.Minute) // The read-ahead finishes.

				metered.mu.Lock()
				defer metered.mu.Unlock()
				got := metered.cost
				t.Logf("%+v", got)
				if got.requests > c.requests {
					t.Errorf("requests = %d, want at most %d", got.requests, c.requests)
				}
				if got.bytes > c.bytes {
					t.Errorf("bytes requested = %d, want at most %d", got.bytes, c.bytes)
				}
				if got.copied > 0 {
					t.Errorf("bytes copied = %d, want 0", got.copied)
				}
			})
		})
	}
}
