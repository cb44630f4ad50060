package tiering

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/tiering/internal/download"
)

func TestALongScanKeepsFewBlocksAndSparesThoseOfOtherScans(t *testing.T) {
	synctest.Test(t, longScans) // In real time, a read that is held up may be repeated.
}

func longScans(t *testing.T) {
	w := newWorld(t, func(o *Options) { o.CacheBytes, o.BlockSize = 256<<20, 256<<10 })
	for stored := 0; stored < 2*download.PassedBytes; {
		w.append(10_000)
		w.archive()
		stored += int(w.manifest.Segments[len(w.manifest.Segments)-1].IndexAt)
	}
	scan := func(scans int) Stats {
		s := w.open(func(o *Options) { o.CacheBytes = 256 << 20 })
		defer func() { _ = s.Close() }()
		readers, pages := make([]*Reader, scans), make([]Page, scans)
		for i := range readers {
			readers[i] = s.NewReader(w.manifest, w.refetch)
			defer readers[i].Close()
		}
		for !pages[0].End {
			for i, r := range readers {
				var err error
				if pages[i], err = r.Read(t.Context(), pages[i].Next, 1<<20); err != nil {
					t.Fatal(err)
				}
				r.Release()
			}
		}
		return s.Stats()
	}
	one, two := scan(1), scan(2)
	if one.CacheBytes > download.PassedBytes*9/8 {
		t.Errorf("one scan leaves %d bytes in the cache, want about %d", one.CacheBytes, download.PassedBytes)
	}
	if two.GetBytes != one.GetBytes || two.CacheBytes < 2*download.PassedBytes {
		t.Errorf("two scans download %d bytes and leave %d, want %d and all of them", two.GetBytes, two.CacheBytes, one.GetBytes)
	}
}
