package etcdkv

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestHistoryGoesAfterGrowthAndAWait(t *testing.T) {
	h, began := history{size: 900 << 20, since: time.Now()}, time.Now()
	for i, step := range []struct {
		mib, minute int64
		unread      bool
		want        meta.Revision
	}{
		{800, 1, false, 0}, {899, 2, false, 0}, {899, 10, true, 0}, {920, 11, true, 0}, {2400, 20, false, 0}, {2400, 21, false, 4},
		{2400, 22, true, 0}, {2400, 23, true, 7}, // The growth during the wait counts.
		{2400, 60, true, 0}, {2400, 62, true, 0}, {2400, 100, false, 0}, {2400, 112, false, 10}, // Without growth, it goes later.
	} {
		now, got := began.Add(time.Duration(step.minute)*time.Minute), meta.Revision(0)
		if h.observe(meta.Revision(i+1), step.mib<<20, now); h.due(now, step.unread) {
			got, h.selected = h.selected, 0
		}
		if got != step.want {
			t.Errorf("step %d drops the history below revision %d, want %d", i+1, got, step.want)
		}
	}
}

func TestALoneMemberKeepsHistoryOnlyWhileAListingReadsIt(t *testing.T) {
	s, err := Open(t.Context(), Options{Dir: t.TempDir(), NoSync: true, SegmentBytes: 256 << 10, MaintainEvery: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	var r kvstore.Result
	for range 3 {
		if r, err = s.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte("v")}}}); err != nil {
			t.Fatal(err)
		}
	}
	h := &history{selected: r.Revision, since: time.Now().Add(-listingPause)}
	for _, rounds := range []int{0, 1, 1, 2} {
		for range rounds {
			if err := s.shortenHistory(t.Context(), h); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Range(t.Context(), kvstore.RangeRequest{Prefix: "k", Revision: r.Revision - 1}); errors.Is(err, kvstore.ErrCompacted) != (rounds == 2) {
			t.Errorf("a page after %d rounds of maintenance returned %v, want a compaction only after a whole round without a page", rounds, err)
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
	var r kvstore.Result
	for range 3 {
		if r, err = s.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte("v")}}}); err != nil {
			t.Fatal(err)
		}
	}
	h := &history{selected: r.Revision}
	for _, needed = range []bool{true, false} {
		if err := s.shortenHistory(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Range(t.Context(), kvstore.RangeRequest{Prefix: "k", Revision: r.Revision - 1}); errors.Is(err, kvstore.ErrCompacted) == needed {
			t.Errorf("needed %t: reading an old revision returned %v, want it to work only while it is needed", needed, err)
		}
	}
}
