package feedapi

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// This file lets the feeds of a stream copy its last records before a client removes them. If that fails or takes
// too long, a delete or a confirmed trim goes ahead, and the feeds count the records as missed.

// withFeedWait bounds a wait for feeds, and leaves the caller at least half of its time.
func withFeedWait(ctx context.Context) (context.Context, context.CancelFunc) {
	wait := feedWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, wait)
}

// CopyBeforeDelete waits for the shards of a stream that are awake.
func (c Service) CopyBeforeDelete(ctx context.Context, n meta.StreamName, want meta.Incarnation) {
	if !c.feeds.Matches(n) {
		return
	}
	ctx, cancel := withFeedWait(ctx)
	defer cancel()
	row, err := c.catalog.Stream(ctx, n)
	if err != nil || row.Config.IsFeed() {
		return
	}
	if want != 0 && want != row.Incarnation {
		return
	}
	ids := c.core.ServedShards(ctx, row)
	_, _ = api.InParallel(len(ids), func(i int) (FeedLag, error) {
		return onFeedLeader(ctx, c.state, ids[i], func() (FeedLag, error) { return c.localLag(ctx, ids[i], true) },
			func(leader Forwarder) (FeedLag, error) { return leader.FeedLag(ctx, ids[i], true) })
	})
}

// FirstUncopied yields each feed of a source that this broker leads, with the first offset that the feed may lack.
func (c Service) FirstUncopied(id meta.ShardID, stable meta.Offset) iter.Seq2[meta.StreamName, meta.Offset] {
	return c.feeds.FirstUncopied(id, stable)
}

// BeforeTrim lets feeds copy the records of a source, and lets the sources of a feed note what they have copied.
func (c Service) BeforeTrim(ctx context.Context, by api.Caller, t *api.Target, id meta.ShardID, before meta.Offset) {
	if t.Config.IsFeed() {
		if !by.NoForwarding {
			_, _ = c.askForLag(ctx, id, true) // If this fails, and a leader does too, the trimmed copies may be repeated.
		}
		return
	}
	if before > 0 && c.feeds.Matches(id.Stream) { // This waits only on the shard's leader, to which a trim is forwarded.
		ctx, cancel := withFeedWait(ctx)
		defer cancel()
		_ = c.feeds.AwaitCopies(ctx, id, before)
	}
}
