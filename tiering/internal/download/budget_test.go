package download

import "testing"

// A scan that starts late finds memory, whatever the others have taken.
func TestReadAheadIsShared(t *testing.T) {
	d := New(Options{CacheBytes: 64_000})
	defer d.Close()
	take := func(s *Scan) (n int) {
		for {
			if _, ok := d.cache.take(&s.memory, 100); !ok {
				return n
			}
			n++
		}
	}
	var scans []*Scan
	for i := range 15 {
		s := d.NewScan()
		scans = append(scans, s)
		if n, fair := take(s), 320/(1<<(i+1)); n < fair {
			t.Errorf("scan %d got %d, want %d", i, n, fair)
		}
	}
	for _, s := range scans[1:] {
		s.End()
	}
	if late := take(d.NewScan()); late < 75 {
		t.Errorf("beside one that has half, another gets %d", late)
	}
}
