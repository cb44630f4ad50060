package tiering

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
)

// distant is a bucket whose ranged reads take 40 ms. After the first 30, every nth hangs before one of its parts.
type distant struct {
	bucket.Bucket
	nth, part      int
	requests, hung atomic.Int64
}

func (b *distant) Get(ctx context.Context, key string, at, n int64) (p []byte, err error) {
	err = b.Parts(ctx, key, at, []int64{n}, bucket.Fresh, func(_ int, got []byte) { p = got })
	return p, err
}

func (b *distant) Parts(ctx context.Context, key string, at int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	n := int(b.requests.Add(1))
	time.Sleep(40 * time.Millisecond)
	if b.nth == 0 || n <= 30 || n%b.nth != 0 {
		return b.Bucket.Parts(ctx, key, at, lengths, buffer, each)
	}
	b.hung.Add(1)
	_ = b.Bucket.Parts(ctx, key, at, lengths[:min(b.part, len(lengths)-1)], buffer, each)
	<-ctx.Done()
	return bucket.ErrUnavailable
}

func onDistantBucket(t *testing.T, b *distant, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { b.Bucket, o.Bucket, o.Now = o.Bucket, b, nil })
		for range 4 {
			w.append(500)
			w.archive()
		}
		test(t, w)
	})
}

func TestSlowReadIsRepeated(t *testing.T) {
	for name, part := range map[string]int{"before the response": 0, "within the response": 3} {
		t.Run(name, func(t *testing.T) {
			b := &distant{nth: 50, part: part}
			onDistantBucket(t, b, func(t *testing.T, w *world) {
				ctx, cancel := context.WithTimeout(t.Context(), w.s.opt.GetTimeout/2)
				defer cancel()
				got, err := readAll(ctx, w.reader(), 0, 1000)
				if err != nil || b.hung.Load() == 0 {
					t.Fatalf("read beside %d hung requests = %v, want some and no error", b.hung.Load(), err)
				}
				sameEntries(t, got, w.archived(0))
				w.wantNoDownloads()
			})
		})
	}
}

func TestReadAheadOutlivesItsReader(t *testing.T) {
	b := new(distant)
	onDistantBucket(t, b, func(t *testing.T, w *world) {
		var got []entry.Entry
		for range idlePerShard { // Their positions give way.
			r := w.s.NewReader(w.manifest, w.refetch)
			_, err := r.Read(t.Context(), w.next-20, 1)
			if r.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for from := meta.Offset(0); len(got) < 1000; {
			r := w.s.NewReader(w.manifest, w.refetch)
			p, err := r.Read(t.Context(), from, 1000)
			if r.Close(); err != nil {
				t.Fatal(err)
			}
			got, from = append(got, p.Entries[0]), p.Entries[1].Offset // The caller uses half of each page.
		}
		sameEntries(t, got, w.archived(0)[:len(got)])
		if misses := w.s.Stats().CacheMisses; misses > 10 {
			t.Errorf("%d blocks were not read ahead, want at most 10", misses)
		}
		time.Sleep(download.Linger)
		w.wantNoDownloads()
		if held := w.s.downloads.Stats().AheadBytes + w.s.held.Load(); held != 0 || len(w.s.idle.byShard) != 0 {
			t.Errorf("%d positions hold %d bytes after the client has left, want none", len(w.s.idle.byShard), held)
		}
	})
}

func TestSmallSegmentsAreReadAhead(t *testing.T) {
	const segments = 200
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.Bucket, o.Now = &distant{Bucket: o.Bucket}, nil })
		for range segments {
			w.append(2)
			w.archive()
		}
		began := time.Now()
		if spans, err := w.s.LocateAll(t.Context(), w.manifest, 0, 1<<20); len(spans) != mostSpans {
			t.Fatalf("located %d spans, %v; want %d", len(spans), err, mostSpans)
		}
		w.checkAll()
		if trips := time.Since(began) / (40 * time.Millisecond); trips > segments/10 {
			t.Errorf("%d segments took %d round trips, want at most %d", segments, trips, segments/10)
		}
	})
}
