package api

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestASeriesAffectsOnlyItsOwnKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s series
		for i := range 3 * shortSeries {
			time.Sleep(seriesPause * 2 / 3)
			if busy, other := s.add("busy", 1), s.add(i, 1); busy != (i < shortSeries) || !other {
				t.Fatalf("call %d of a series waits: %t, and a single call: %t", i+1, busy, other)
			}
		}
		if time.Sleep(seriesPause); !s.add("busy", 1) || len(s.recent)+len(s.older) > 4 {
			t.Errorf("after a pause the series are %v and %v, want a new one and few others", s.recent, s.older)
		}
	})
}
