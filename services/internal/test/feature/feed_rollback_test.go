package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A broker of release 0.5.0 that takes over the feed keeps a delayed job only as long as the stored hold says.
func TestDelayedCopyIsHeldForAnEarlierRelease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: nodetest.AtBaseline}, func(t *testing.T, c *nodetest.Cluster) {
		const delay = 14 * 24 * time.Hour
		w := newFeedWorld(c)
		w.queue(feedStream)
		leader := w.Leader(w.feed)
		w.LedBy(leader.Others()[0], "n/chat/a")
		due := time.Now().Add(delay)
		w.remind("n/chat/a", "remind", delay)
		w.wantCopies("first", "remind")
		stored, err := leader.Broker.Positions(w.Context(), w.feed, feed.HoldPosition)
		w.Must(err)
		if len(stored.Groups) != 1 || feed.HeldUntil(stored.Groups[0]).Time().Before(due) {
			t.Errorf("the feed has the hold %+v, want one that lasts until %v", stored.Groups, due)
		}
	})
}
