package budget_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

const limit = 8 << 20

func TestSlowestSendersAreCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p budget.Pool
		var cut []int
		for i := range 7 {
			s := new(budget.Share)
			if err := p.Grow(s, 1<<20, limit); err != nil {
				t.Fatal(err)
			}
			p.Arriving(s, func() {
				cut = append(cut, i)
				go func() {
					if p.Arrived(s) == nil {
						t.Error("a request that was cut off counts as arrived")
					}
					p.Release(s)
				}()
			})
		}
		if err := p.Grow(new(budget.Share), 1<<10, limit); err != nil || len(cut) > 0 {
			t.Errorf("a small request: error %v, cut %v, want it to use the reserve", err, cut)
		}
		if err := p.Grow(new(budget.Share), 3<<19, limit); err != nil || !slices.Equal(cut, []int{0, 1}) {
			t.Errorf("a large request: error %v, cut %v, want the two oldest cut", err, cut)
		}
	})
}

func TestRequestsThatHaveArrivedAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p budget.Pool
		var first, second budget.Share
		p.Arriving(&first, func() { t.Error("a request that has arrived was cut off") })
		if err := errors.Join(p.Grow(&first, 6<<20, limit), p.Arrived(&first)); err != nil {
			t.Fatal(err)
		}
		if _, ok := errors.AsType[*meta.Throttled](p.Grow(&second, 2<<20, limit)); !ok {
			t.Error("a request that does not fit was not throttled")
		}
		time.AfterFunc(time.Second, func() { p.Release(&first) })
		if err := p.Grow(&second, 2<<20, limit); err != nil || p.Load() != 2<<20 {
			t.Errorf("after a release: error %v, %d bytes in use, want 2 MiB", err, p.Load())
		}
	})
}

func TestWaitingForMemoryDoesNotMakeASenderSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p budget.Pool
		var running, sender budget.Share
		if err := errors.Join(p.Grow(&running, 5<<20, limit), p.Grow(&sender, 2<<20, limit)); err != nil {
			t.Fatal(err)
		}
		var cut time.Time
		p.Arriving(&sender, func() { cut = time.Now() })
		time.AfterFunc(time.Second, func() { p.Shrink(&running, 4<<20) })
		if err := p.Grow(&sender, 1<<20, limit); err != nil {
			t.Fatal(err)
		}
		resumed := time.Now()
		if err := p.Grow(new(budget.Share), 1<<20, limit); err == nil || cut.Sub(resumed) < 500*time.Millisecond {
			t.Errorf("error %v, and the sender was cut off %v after its wait, want half a second", err, cut.Sub(resumed))
		}
	})
}
