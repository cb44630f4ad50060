package etcdkv

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// minHistoryGrowth is the least growth of the catalog after which history is dropped early.
	minHistoryGrowth = 32 << 10
	// minHistoryAge is how long a listing can read one revision despite that.
	minHistoryAge = 3 * time.Minute
	// slowListing is the bytes a second at which a listing of a large catalog must still succeed.
	slowListing = 4 << 20
	// listingPause is the longest time between two pages of a listing that counts as running.
	listingPause = 25 * time.Second
)

// history decides when to drop revisions before [Options.KeepRevisions] would. One revision may be a batch
// of a hundred transactions, and every key that it wrote or deleted stays in memory until it is dropped.
type history struct {
	size     int64         // The size in use at the last observation.
	grown    int64         // The sum of its increases since the last selection.
	last     meta.Revision // That selection.
	relaxed  bool          // It was made without such growth.
	selected meta.Revision
	since    time.Time
}

// observe selects the revision below which history should go. A compaction visits every key, so it waits
// until the catalog has grown by an eighth. Deletes add little, and a compaction hides the growth beside it, so
// other history goes too, but less often.
func (h *history) observe(at meta.Revision, size int64, now time.Time) {
	h.grown += max(size-h.size, 0)
	h.size = size
	grown := h.grown >= max(minHistoryGrowth, size/8)
	aged := at > h.last && now.Sub(h.since) >= 4*time.Duration(size/slowListing)*time.Second
	if h.selected == 0 && (grown || aged) {
		*h = history{size: size, last: at, selected: at, since: now, relaxed: !grown}
	}
	h.relaxed = h.relaxed && !grown
}

// due reports whether the history below the selected revision can go. That is sooner if no listing reads it.
func (h *history) due(now time.Time, unread bool) bool {
	age := max(minHistoryAge, time.Duration(h.size/slowListing)*time.Second)
	if h.relaxed {
		age *= 5
	}
	return h.selected != 0 && (now.Sub(h.since) >= age || unread && now.Sub(h.since) >= listingPause)
}

// noteListing records that a listing has read a page of a revision.
func (s *Store) noteListing(revision int64) {
	for {
		old := s.listed.Load()
		if old != 0 && old <= revision || s.listed.CompareAndSwap(old, revision) {
			return
		}
	}
}

// shortenHistory does what h decides, on the leader.
func (s *Store) shortenHistory(ctx context.Context, h *history) error {
	observe := func() { h.observe(meta.Revision(s.server.KV().Rev()), s.server.Backend().SizeInUse(), time.Now()) }
	observe()
	at, listed := h.selected, meta.Revision(s.listed.Swap(0))
	// Only a member without a network sees every listing.
	unread := s.opt.Network == nil && s.opt.MaintainEvery >= listingPause && (listed == 0 || listed >= at)
	if !h.due(time.Now(), unread) || s.server.Leader() != s.server.MemberID() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.opt.MaintainEvery)
	defer cancel()
	if s.opt.NeedsHistory != nil && s.opt.NeedsHistory(ctx) {
		return nil
	}
	h.selected = 0
	observe()
	if _, err := s.client.Compact(ctx, int64(at)); !isCompacted(err) {
		return err
	}
	return nil
}
