package download

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestScanIsOrderedAndBounded(t *testing.T) {
	items := make([]int, 640)
	for i := range items {
		items[i] = i
	}
	for name, c := range map[string]struct{ cache, size, ahead int64 }{
		"small results":          {256 << 20, 0, 64},
		"large results":          {256 << 20, 15 << 20, 6},
		"larger than the budget": {1 << 20, 2 << 20, 1},
		"no cache":               {-1, 15 << 20, 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := New(Options{CacheBytes: c.cache, Slots: NewSlotPool(128)})
				defer d.Close()
				var started, running atomic.Int64
				load := func(_ context.Context, i int) (int, error) {
					started.Add(1)
					running.Add(1)
					defer running.Add(-1)
					time.Sleep(time.Duration(7-i%7) * time.Millisecond)
					if i == 3 {
						return i, errors.ErrUnsupported
					}
					return i, nil
				}
				next, most := 0, int64(0)
				for i, err := range LoadInOrder(t.Context(), d, slices.Values(items), func(int) int64 { return c.size }, load) {
					if i != next || (err != nil) != (i == 3) {
						t.Fatalf("result %d = %d, %v; want its own, and an error only for 3", next, i, err)
					}
					synctest.Wait()
					most = max(most, started.Load()-int64(next))
					if next++; next == 500 {
						break
					}
				}
				if most != c.ahead {
					t.Errorf("%d results were held at once, want %d", most, c.ahead)
				}
				if running.Load() != 0 || d.cache.reserved != 0 || d.cache.ahead != 0 {
					t.Errorf("%d loads and %d bytes remain after the scan, want none", running.Load(), d.cache.reserved+d.cache.ahead)
				}
			})
		})
	}
}
