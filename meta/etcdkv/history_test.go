package etcdkv

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
)

func TestHistoryGoesAfterGrowthAndAWait(t *testing.T) {
	var h history
	began := time.Now()
	for i, step := range []struct {
		mib, minute int64
		want        catalog.Revision
	}{{900, 0, 0}, {800, 1, 0}, {899, 2, 0}, {899, 10, 0}, {900, 11, 0}, {2400, 20, 0}, {2400, 21, 5}} {
		if got := h.observe(catalog.Revision(i+1), step.mib<<20, began.Add(time.Duration(step.minute)*time.Minute)); got != step.want {
			t.Errorf("step %d selects revision %d, want %d", i+1, got, step.want)
		}
	}
}

func TestHistoryStaysWhileItIsNeeded(t *testing.T) {
	needed := true
	s, err := Open(t.Context(), Options{
		Dir: t.TempDir(), NoSync: true, SegmentBytes: 256 << 10, NeedsHistory: func(context.Context) bool { return needed },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	var r catalog.Result
	for range 3 {
		if r, err = s.Commit(t.Context(), catalog.Transaction{Then: []catalog.Op{{Key: "k", Value: []byte("v")}}}); err != nil {
			t.Fatal(err)
		}
	}
	h := &history{selected: r.Revision}
	for _, needed = range []bool{true, false} {
		if err := s.shortenHistory(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Range(t.Context(), catalog.RangeRequest{Prefix: "k", Revision: r.Revision - 1}); errors.Is(err, catalog.ErrCompacted) == needed {
			t.Errorf("needed %t: reading an old revision returned %v, want it to work only while it is needed", needed, err)
		}
	}
}
