package etcdkv

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta/catalog"
)

const (
	// minHistoryGrowth is the least growth of the catalog after which history is dropped early.
	minHistoryGrowth = 32 << 20
	// minHistoryAge is how long a listing can read one revision despite that.
	minHistoryAge = 3 * time.Minute
	// slowListing is the bytes a second at which a listing of a large catalog must still succeed.
	slowListing = 4 << 20
)

// history decides when to drop revisions before [Options.KeepRevisions] would. One revision may be a batch
// of a hundred transactions, and every key that it wrote or deleted stays in memory until it is dropped.
type history struct {
	least    int64 // The least size in use since the last selection.
	selected catalog.Revision
	since    time.Time
}

// observe returns the revision below which history should go, or 0. A compaction visits every key, so
// it waits until the catalog has grown by an eighth.
func (h *history) observe(at catalog.Revision, size int64, now time.Time) catalog.Revision {
	if h.least == 0 || size < h.least {
		h.least = size
	}
	if h.selected == 0 && size-h.least >= max(minHistoryGrowth, h.least/8) {
		*h = history{least: size, selected: at, since: now}
	}
	if now.Sub(h.since) < max(minHistoryAge, time.Duration(size/slowListing)*time.Second) {
		return 0
	}
	return h.selected
}

// shortenHistory does what h decides, on the leader.
func (s *Store) shortenHistory(ctx context.Context, h *history) error {
	observe := func() catalog.Revision {
		return h.observe(catalog.Revision(s.server.KV().Rev()), s.server.Backend().SizeInUse(), time.Now())
	}
	at := observe()
	if at == 0 || s.server.Leader() != s.server.MemberID() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.opt.MaintainEvery)
	defer cancel()
	if s.opt.NeedsHistory != nil && s.opt.NeedsHistory(ctx) {
		return nil
	}
	h.selected = 0
	observe() // The compaction would hide the growth since the selection.
	if _, err := s.client.Compact(ctx, int64(at)); !isCompacted(err) {
		return err
	}
	return nil
}
