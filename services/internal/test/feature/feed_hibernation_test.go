package feature_test

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/sdk"
)

// sum adds up a metric of all brokers.
func (w *feedWorld) sum(metric string) (n float64) {
	for _, node := range w.Running() {
		n += node.Scrape()[metric]
	}
	return n
}

// writeMany creates streams with one record each, one in every interval.
func (w *feedWorld) writeMany(prefix string, n int, interval time.Duration) {
	client := w.Any().SDK()
	var all errgroup.Group
	for i := range n {
		all.Go(func() error {
			time.Sleep(time.Duration(i) * interval)
			name := fmt.Sprint(prefix, i)
			if _, err := client.CreateStream(w.Context(), name); err != nil {
				return err
			}
			return errorOf(client.Append(w.Context(), name, []sdk.Record{{Value: []byte("one")}}))
		})
	}
	w.Must(all.Wait())
}

func TestFeedSourcesShareUploadsWhenTheyHibernate(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		packsFor := func(prefix string) float64 {
			before := w.sum("varve_archive_packs_total")
			w.writeMany(prefix, 150, 150*time.Millisecond)
			w.Advance(20 * time.Second)
			w.Eventually("all streams hibernate", func() bool { return w.sum("varve_shards") == 0 })
			return w.sum("varve_archive_packs_total") - before
		}
		if others, sources := packsFor("n/other/"), packsFor("n/chat/"); sources > others {
			t.Errorf("sources hibernated with %v packs, want at most the %v of other streams", sources, others)
		}
		w.awaitCopies(150)
	}, "--hibernate-after=2s")
}

func TestFeedSourcesAreEvictedOnlyDownToTheLimit(t *testing.T) {
	for late := range time.Duration(3) { // The eviction begins at different times before a checkpoint.
		withFeed(t, func(t *testing.T, w *feedWorld) {
			w.Advance(late * time.Second)
			w.writeMany("n/chat/", 60, 0)
			w.Advance(time.Minute)
			if open := w.Any().Scrape()["varve_shards"]; open > 45 || open < 32 {
				t.Errorf("%v shards are open, want a few less than the limit of 45", open)
			}
		}, "--open-shards=45")
	}
}

// The feed's index ends with its hibernation, so it must be used before the next attempt of the queue that wakes sources.
func TestFeedThatHibernatesBetweenAttemptsCountsADeletedSource(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("a", "one")
		w.awaitCopies(1)
		w.source("b", "two")
		w.awaitCopies(2)
		resume := w.stall()
		w.Append(id, "missed")
		w.AwaitHibernation(id)
		w.Delete(id)
		resume()
		w.Advance(time.Minute) // No source is woken this long after a failed append.
		w.wantMissed(1, 0)
	}, "--hibernate-after=500ms")
}
