package feature_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestFeedHasEachRecordOnceThroughFailovers(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		const sources, rounds = 6, 13
		var ids []meta.ShardID
		for n := range sources {
			ids = append(ids, w.source(fmt.Sprint(n), fmt.Sprintf("%d:0", n)))
		}
		w.Delay(time.Millisecond, time.Millisecond)
		for round := 1; round < rounds; round++ {
			for n, id := range ids {
				w.Append(id, fmt.Sprintf("%d:%d", n, round))
			}
			time.Sleep(time.Duration(round) * time.Millisecond / 2)
			if victim := w.Nodes[round%3]; round%4 == 0 {
				w.Kill()
				w.Start()
			} else {
				victim.Kill()
				w.Advance(time.Duration(round) * 7 * time.Second)
				victim.Start()
			}
			w.Advance(10 * time.Second)
		}
		next := map[string]int{}
		for _, value := range w.awaitCopies(sources * rounds) {
			source, round, _ := strings.Cut(value, ":")
			if round != fmt.Sprint(next[source]) {
				t.Fatalf("source %s has the copy of record %s, want %d", source, round, next[source])
			}
			next[source]++
		}
	})
}

func TestTrimOfAFeedRepeatsNothing(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("a", "one")
		w.wantCopies("one")
		w.trim(w.feed, 1)
		w.Kill()
		w.Start()
		w.Append(id, "two")
		w.Advance(time.Minute)
		if got := w.Read(w.feed, 1); !slices.Equal(got, []string{"two"}) {
			t.Errorf("after its trim the feed has %q, want only the new record", got)
		}
	})
}

func TestStuckFeedShowsItsLagAndCatchesUpFromTheBucket(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		resume, id := w.stall(), w.source("a", "one", "two")
		w.Advance(time.Minute)
		w.AwaitHibernation(id)
		w.Kill()
		w.Start()
		w.Eventually("the lag is shown", func() bool {
			lag := w.describe().GetLag()
			return lag.GetRecords() == 2 && lag.GetAge().AsDuration() > time.Minute && lag.GetError() != ""
		})
		w.AwaitHibernation(id)
		resume()
		w.wantCopies("one", "two")
	}, "--hibernate-after=5s")
}

func TestFeedCountsWhatOvertakesIt(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		asleep, awake, trimmed := w.source("asleep", "copied"), w.source("awake", "copied"), w.source("trimmed", "copied")
		w.awaitCopies(3)
		resume := w.stall()
		w.Append(asleep, "1")
		w.AwaitHibernation(asleep)
		w.Delete(asleep)
		w.Append(awake, "2", "3")
		w.Advance(time.Second)
		leader := w.Leader(awake)
		leader.Kill()
		w.Delete(awake)
		leader.Start()
		w.Append(trimmed, "1", "2", "3", "4", "kept")
		w.trim(trimmed, 5)
		resume()
		w.wantCopies("copied", "copied", "copied", "kept")
		w.wantMissed(3, 4)
		w.Kill()
		w.Start()
		w.wantMissed(3, 4)
	}, "--hibernate-after=20s")
}

func TestRestoredFeedSkipsNothing(t *testing.T) {
	for _, toSnapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("snapshot=", toSnapshot), func(t *testing.T) {
			withFeed(t, func(t *testing.T, w *feedWorld) {
				settled := w.source("settled", "a")
				w.AwaitHibernation(settled)
				resume, behind := w.stall(), w.source("behind", "b")
				w.Archive(behind, "c")
				var o restore.Options
				if toSnapshot {
					o.Snapshot = w.Snapshot()
				}
				resume()
				w.wantCopies("a", "b", "c")
				w.Kill()
				w.Cluster, _ = w.Restored(w.Bucket, o)
				resume()
				if got := w.awaitCopies(3); !slices.Equal(got[:3], []string{"a", "b", "c"}) || !w.Hibernates(settled) {
					t.Errorf("the restored feed has %q, want a, b and c, without waking the first source", got)
				}
				w.Append(settled, "d")
				w.wantCopies("a", "b", "c", "d")
			}, "--hibernate-after=1m")
		})
	}
}

func TestUndeletedFeedCopiesWhatItLacks(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.source("a", "before")
		w.wantCopies("before")
		snapshot := w.Snapshot()
		w.Delete(w.feed)
		w.Append(id, "between")
		w.AwaitHibernation(id)
		w.Must(errorOf(w.Any().SDK().UndeleteStream(w.Context(), &sdk.Undelete{Stream: feedStream, Snapshot: snapshot, RequestId: "1"})))
		w.feed = w.Shard(feedStream, 0)
		w.wantCopies("before", "between")
	}, "--hibernate-after=5s")
}

func TestSourceHibernatesBeforeItsLeaderHearsOfAFeed(t *testing.T) {
	o := nodetest.Options{Brokers: 1, Flags: []string{"--hibernate-after=2s"}, Tune: nodetest.LateWatches("a", "feeds/", time.Hour)}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		w := &feedWorld{Cluster: c}
		w.Advance(time.Second)
		config := catalog.StreamConfig{Feed: catalog.FeedConfig{Patterns: []string{"chat/*"}}}
		row, _, err := w.Any().Catalog.Streams().Create(w.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: "n", Name: "all"}, Config: config})
		w.Must(err)
		w.feed = row.Shard(0)
		w.AwaitHibernation(w.source("a", "one"))
		w.wantCopies("one")
	})
}

func TestStuckFeedCountsADeletedSourceAfterARestart(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		resume, id := w.stall(), w.source("a", "1", "2")
		w.Advance(time.Minute)
		w.Delete(id)
		w.Advance(10 * time.Second)
		w.Kill()
		w.Start()
		resume()
		w.wantMissed(2, 0)
	})
}
