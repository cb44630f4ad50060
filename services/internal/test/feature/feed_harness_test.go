package feature_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const feedStream = "n/all"

// feedWorld is a cluster with a feed of one shard, whose sources are n/chat/*.
type feedWorld struct {
	*nodetest.Cluster
	feed meta.ShardID
}

func withFeed(t *testing.T, test func(*testing.T, *feedWorld), flags ...string) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		test(t, newFeedWorld(c))
	})
}

func newFeedWorld(c *nodetest.Cluster) *feedWorld {
	c.CreateNamespace("n")
	w := &feedWorld{Cluster: c}
	w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
	w.feed = w.Shard(feedStream, 0)
	return w
}

func (w *feedWorld) createFeed(name string, feed *varvev1.Feed) error {
	_, err := w.Any().Client.Feeds.CreateFeed(w.Context(), &varvev1.CreateFeedRequest{Stream: name, Feed: feed})
	return err
}

func (w *feedWorld) source(name string, values ...string) meta.ShardID {
	id := w.Create("n/chat/"+name, 1)[0]
	w.Append(id, values...)
	return id
}

func (w *feedWorld) describe() (d *varvev1.DescribeFeedResponse) {
	w.T.Helper()
	w.Eventually("every broker describes the feed", func() bool {
		d, _ = w.Any().Client.Feeds.DescribeFeed(w.Context(), &varvev1.DescribeFeedRequest{Stream: feedStream})
		return d != nil && !d.GetPartial()
	})
	return d
}

// awaitCopies waits until the feed has caught up with a number of records, and returns their values.
func (w *feedWorld) awaitCopies(n int) []string {
	w.T.Helper()
	w.Within(2*time.Minute, fmt.Sprintf("the feed has %d records and no lag", n), func() bool {
		lag := w.describe().GetLag()
		return lag.GetSources() == 0 && !lag.GetIncomplete() && len(w.Read(w.feed, 0)) >= n
	})
	return w.Read(w.feed, 0)
}

func (w *feedWorld) wantCopies(want ...string) {
	w.T.Helper()
	if got := w.awaitCopies(len(want)); !slices.Equal(got, want) {
		w.T.Fatalf("the feed has %q, want %q", got, want)
	}
}

func (w *feedWorld) wantMissed(deleted, removed uint64) {
	w.T.Helper()
	w.Advance(time.Minute) // The followers of a deleted source report it too.
	if m := w.describe().GetMissed(); m.GetDeleted() != deleted || m.GetRemoved() != removed {
		w.T.Fatalf("the feed has missed %v, want %d deleted and %d removed", m, deleted, removed)
	}
}

// stall makes the feed refuse copies, by a strict fence that no client could set.
func (w *feedWorld) stall() (resume func()) {
	fence := func(token string) {
		w.Eventually("the feed's fence changes", func() bool {
			return slices.ContainsFunc(w.Running(), func(n *nodetest.Node) bool {
				_, err := n.Broker.Fence(w.Context(), w.feed, token, token != "")
				return err == nil
			})
		})
	}
	fence("stalled")
	return func() { fence("") }
}

func (w *feedWorld) trim(id meta.ShardID, before uint64) {
	_, err := w.Any().SDK().Trim(sdk.Confirmed(w.Context()), sdk.Shard{Stream: id.Stream.String()}, before)
	w.Must(err)
}
