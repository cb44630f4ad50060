package tiering

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/internal/download"
)

// What is fetched ahead follows how the reader goes, and nothing is sent twice.
func TestReadAheadFollowsTheReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.Now = nil })
		for range 2 {
			w.append(300)
			w.archive()
		}
		defer w.s.Close()
		w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 10 * time.Millisecond})
		x, err := w.s.index(t.Context(), &w.manifest.Segments[0])
		if err != nil {
			t.Fatal(err)
		}
		block, blocks := uint64(x.Blocks[0].Len), len(x.Blocks)

		// run reads so many blocks' worth of pages with a pause before each, and returns how
		// many blocks were sent.
		run := func(from meta.Offset, pages int, pause time.Duration) (sent int, took time.Duration) {
			s := w.open(func(o *Options) { o.Now = nil })
			defer s.Close()
			r := s.NewReader(w.manifest, w.refetch)
			defer r.Close()
			if _, err := r.index(t.Context(), &w.manifest.Segments[0]); err != nil {
				t.Fatal(err)
			}
			before, start := s.Stats().GetBytes, time.Now()
			for range pages {
				time.Sleep(pause)
				p, err := r.Read(t.Context(), from, int(block))
				if err != nil {
					t.Fatal(err)
				}
				from = p.Next
			}
			took = time.Since(start)
			synctest.Wait()
			return int((s.Stats().GetBytes - before) / block), took
		}
		for _, from := range []meta.Offset{0, 60} {
			if sent, _ := run(from, 1, 0); sent != 1 {
				t.Errorf("one page at %d had %d blocks sent", from, sent)
			}
		}
		if sent, _ := run(0, 10, time.Second); sent > 12 {
			t.Errorf("a slow reader of 10 blocks had %d sent", sent)
		}
		sent, took := run(0, blocks-1, 0)
		if alone := time.Duration(blocks) * 10 * time.Millisecond; sent < blocks-1 || took > alone/5 {
			t.Errorf("a scan of %d blocks had %d sent in %v; one by one they take %v", blocks, sent, took, alone)
		}

		// All of it, over the border of the segments, once.
		s := w.open(func(o *Options) { o.Now = nil })
		defer s.Close()
		r := s.NewReader(w.manifest, w.refetch)
		before := s.Stats().GetBytes
		got, err := readAll(t.Context(), r, 0, int(block))
		if err != nil {
			t.Fatal(err)
		}
		sameEntries(t, got, w.archived(0))
		synctest.Wait()
		size := uint64(0)
		for _, ref := range w.manifest.Segments {
			size += uint64(ref.Size)
		}
		if n := s.Stats().GetBytes - before; n > size {
			t.Errorf("%d bytes were sent, all segments have %d", n, size)
		}
		r.Close()
		if claimed := s.downloads.Stats().AheadBytes; claimed != 0 {
			t.Errorf("%d bytes are still claimed", claimed)
		}
	})
}

// A reader that waits although blocks are on their way gets more requests, not only
// longer ones: where one connection is the limit, that is what helps.
func TestReadAheadUsesSeveralRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.Now = nil })
		defer w.s.Close()
		w.append(600)
		w.archive()
		const each = 10 * time.Millisecond
		w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: each})
		var mu sync.Mutex
		var begun []time.Time
		w.b.Watch(func(fault.Call) {
			mu.Lock()
			defer mu.Unlock()
			begun = append(begun, time.Now())
		})
		if _, err := readAll(t.Context(), w.reader(), 0, 1000); err != nil {
			t.Fatal(err)
		}
		most := 0
		for i, first := range begun {
			n := 0
			for _, at := range begun[i:] {
				if at.Sub(first) < each {
					n++
				}
			}
			most = max(most, n)
		}
		if most < 3 {
			t.Errorf("at most %d of %d requests were under way at once", most, len(begun))
		}
	})
}

// B88: many scans at once, in a cache too small for what they read ahead, have about
// as much sent as without reading ahead; when they are gone, a scan of one reads ahead
// as before. Requests take their time, or what is read ahead would come too late.
func TestReadAheadOfManyScans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		small := func(o *Options) { o.CacheBytes, o.BlockSize, o.Now = 40_000, 1000, nil }
		w := newWorld(t, small)
		const scans, blocks = 60, 20
		for range scans {
			w.append(2 * blocks)
			w.archive()
		}
		w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 10 * time.Millisecond})
		one := func(s *Store) (cost Stats, took time.Duration) {
			r := s.NewReader(w.manifest, w.refetch)
			defer r.Close()
			before, from := s.Stats(), time.Now()
			got, err := readAll(t.Context(), r, 0, 1000)
			if err != nil {
				t.Fatal(err)
			}
			took = time.Since(from)
			synctest.Wait()
			sameEntries(t, got, w.archived(0))
			cost = s.Stats()
			return Stats{Gets: cost.Gets - before.Gets, GetBytes: cost.GetBytes - before.GetBytes}, took
		}
		fresh := w.open(small)
		alone, short := one(fresh) // reads everything once
		fresh.Close()

		var readers [scans]*Reader
		var at [scans]meta.Offset
		for i := range readers {
			readers[i], at[i] = w.s.NewReader(w.manifest, w.refetch), w.manifest.Segments[i].FirstOffset
		}
		before := w.s.Stats().GetBytes
		for range blocks {
			for i, r := range readers {
				p, err := r.Read(t.Context(), at[i], 1000)
				if err != nil || len(p.Entries) != 2 {
					t.Fatalf("%d batches, %v", len(p.Entries), err)
				}
				at[i] = p.Next
			}
		}
		synctest.Wait()
		if n := w.s.Stats().GetBytes - before; n > alone.GetBytes*3/2 {
			t.Errorf("%d scans of a part each had %d bytes sent, one scan of everything %d", scans, n, alone.GetBytes)
		}
		for _, r := range readers {
			r.Close()
		}
		time.Sleep(download.Linger) // Their positions expire.
		synctest.Wait()

		if _, took := one(w.s); took > short*3/2 {
			t.Errorf("a scan after many took %v, one in a fresh cache %v", took, short)
		}
		if cost, took := one(w.s); cost.GetBytes != alone.GetBytes || took > short*5/4 {
			t.Errorf("the next scan took %v for %+v, one in a fresh cache %v for %+v", took, cost, short, alone)
		}
		w.s.Close()
	})
}
