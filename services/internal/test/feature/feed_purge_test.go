package feature_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// This file has purges of sources.

func (w *feedWorld) purge(name string) sdk.Deleted {
	w.T.Helper()
	d, err := w.Any().SDK().PurgeStream(w.Context(), name, 0)
	w.Must(err)
	return d
}

// bury makes dead letters of the next jobs of the queue "workers".
func (w *feedWorld) bury(n int) {
	w.T.Helper()
	q := w.queue(feedStream)
	for range n {
		jobs, err := q.Receive(w.Context(), 1, time.Minute)
		w.Must(err)
		w.Must(jobs[0].Reject(w.Context(), "no"))
	}
}

func (w *feedWorld) wantLetters(want ...string) (letters []sdk.DeadLetter) {
	w.T.Helper()
	var got []string
	for l, err := range w.Any().SDK().Queue(feedStream, "workers").DeadLetters(w.Context()) {
		w.Must(err)
		letters, got = append(letters, l), append(got, string(l.Value))
	}
	if !slices.Equal(got, want) {
		w.T.Fatalf("the dead letters are %q, want %q", got, want)
	}
	return letters
}

// lettersHold reports whether the shard of the dead letters has a record with some text, also a discarded one.
func (w *feedWorld) lettersHold(text string) bool {
	w.T.Helper()
	row, err := w.Any().Catalog.Stream(w.Context(), meta.DeadLetterStream(w.feed.Stream, w.feed.Incarnation, "workers"))
	w.Must(err)
	cursor, err := w.Leader(row.Shard(0)).Broker.Reads().Open(w.Context(), row.Shard(0))
	w.Must(err)
	defer cursor.Close()
	ends, err := cursor.Ends()
	w.Must(err)
	for at := ends.Start; at < ends.Tail; {
		page, err := cursor.Read(w.Context(), at, 1<<20)
		w.Must(err)
		for i := range page.Entries {
			if strings.Contains(string(page.Entries[i].Payload), text) {
				return true
			}
		}
		at = page.Next
	}
	return false
}

func TestNoQueueDeliversAPurgedSource(t *testing.T) {
	// Only the announcement can tell a broker of the purge in time.
	late := func(n *nodetest.Node, o *node.Options) {
		nodetest.LateWatches(n.ID, "recovery/purged/", time.Minute)(n, o)
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: late}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		q := w.queue(feedStream)
		w.source("a", "retried")
		jobs, err := q.Receive(w.Context(), 1, time.Minute)
		w.Must(err)
		w.Must(jobs[0].Nack(w.Context(), 10*time.Second, "later"))
		w.Append(w.Shard("n/chat/a", 0), "waiting")
		w.remind("n/chat/a", "delayed", 10*time.Second)
		w.source("b", "other")
		w.wantCopies("retried", "waiting", "delayed", "other")
		d, err := w.Leader(w.feed).Others()[0].SDK().PurgeStream(w.Context(), "n/chat/a", 0)
		w.Must(err)
		if left := time.Until(d.CopiesGoneTime); left <= 0 || left > 24*time.Hour || d.DeadLettersPending {
			t.Errorf("the result is %+v, want the copies gone within a day", d)
		}
		w.source("a", "successor")
		w.Advance(15 * time.Second)
		w.drain(q, "other", "successor")
		if status, err := q.Describe(w.Context()); err != nil || status.GetShards()[0].GetBacklog() > 0 {
			t.Errorf("the queue is %v (error %v), want no backlog", status, err)
		}
		w.Snapshot()
		w.restoreAfterCrash()
		w.drain(w.Any().SDK().Queue(feedStream, "later"), "other", "successor")
	})
}

func TestPurgeErasesTheDeadLettersOfItsSourceOnly(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		q := w.queue(feedStream)
		for _, step := range [][2]string{{"b", "first"}, {"a", "private"}, {"c", "second"}, {"d", "discarded"}} {
			w.source(step[0], step[1])
			w.bury(1)
		}
		before := w.wantLetters("first", "private", "second", "discarded")
		w.Must(errorOf(q.Discard(w.Context(), before[3].ID)))
		w.Append(w.Shard("n/chat/a", 0), "private and running")
		running, err := q.Receive(w.Context(), 1, time.Minute)
		w.Must(err)
		w.Advance(time.Second)

		w.purge("n/chat/a")
		w.Must(running[0].Reject(w.Context(), "no"))
		w.purge("n/chat/d")
		after := w.wantLetters("first", "second")
		if !after[0].DeadTime.Equal(before[0].DeadTime) || after[1].Offset != before[2].Offset || after[1].Reason != "no" {
			t.Errorf("the other letters were %+v, and are %+v", before, after)
		}
		if w.lettersHold("private") || w.lettersHold("discarded") || !w.lettersHold("second") {
			t.Error("the shard of the dead letters still has a purged value, or has lost another")
		}
		if n, err := q.RedriveAll(w.Context()); n != 2 || err != nil {
			t.Errorf("%d letters were redriven (error %v), want 2", n, err)
		}
		w.drain(q, "first", "second")
	})
}

func TestDeadLettersOfAPurgeAreErasedAfterAnOutageAndARestore(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.source("b", "kept")
		w.bury(1)
		w.source("a", "private")
		w.bury(1)
		snapshot := w.Snapshot()
		erased := func() {
			t.Helper()
			w.wantLetters("kept")
			w.Within(5*time.Minute, "the letter is erased", func() bool {
				w.Advance(5 * time.Second)
				return !w.lettersHold("private")
			})
			w.wantLetters("kept")
		}
		end := w.BucketOutage()
		w.source("c", "unarchived")
		w.bury(1)
		if _, err := w.Any().SDK().Queue(feedStream, "workers").Discard(w.Context(), 2); err == nil {
			t.Error("the discard succeeds, although the bucket is down")
		}
		if _, err := w.Any().SDK().PurgeStream(w.Context(), "n/chat/a", 0); err == nil {
			t.Error("the purge succeeds, although the bucket is down")
		}
		end()
		erased()
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Snapshot: snapshot})
		erased()
	})
}

func foldOften(_ *nodetest.Node, o *node.Options) {
	o.TuneBroker = func(o *broker.Options) { o.FoldEvery = 5 * time.Second }
}

func awaitFold(c *nodetest.Cluster, name meta.StreamName) {
	c.T.Helper()
	c.Within(3*time.Hour, "the tombstone leaves the catalog", func() bool {
		c.Advance(time.Minute)
		tombstone, err := c.Any().Catalog.Tombstones().Get(c.Context(), name)
		return err == nil && tombstone.Through == 0
	})
}

func TestPurgeIsRememberedWhileAFeedHasItsCopies(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: foldOften, Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		single, prefixed := w.source("a", "private"), w.source("tenant/b", "private too")
		w.source("c", "other")
		w.wantCopies("private", "private too", "other")
		w.Delete(single)
		w.Delete(prefixed)
		awaitFold(c, single.Stream)
		awaitFold(c, prefixed.Stream)
		w.purge("n/chat/a")
		d, err := w.Any().SDK().DeleteStreams(w.Context(), "n/chat/tenant/", sdk.DeleteStreamsOptions{Purge: true})
		if w.Must(err); len(d.GetStreams()) != 1 || !d.GetStreams()[0].GetDeletedBefore() || d.GetCopiesGoneTime() == nil {
			t.Errorf("the purge of a prefix returns %v, want the folded name and a date", d)
		}
		w.Advance(3 * time.Hour)
		w.Kill()
		w.Start()
		w.drain(w.queue(feedStream), "other")

		w.trim(w.feed, 3)
		awaitFold(c, single.Stream) // A name with a recorded purge is not folded.
	})
}

func TestPurgeHoldsForAnUndeletedFeed(t *testing.T) {
	for _, test := range []struct {
		name, as   string
		purgeFirst bool // Before the snapshot of the feed.
	}{
		{"snapshot after the purge", feedStream, true},
		{"snapshot before the purge", feedStream, false},
		{"other namespace", "other/all", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: foldOften, Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, c *nodetest.Cluster) {
				w := newFeedWorld(c)
				w.CreateNamespace("other")
				w.source("a", "private")
				w.source("b", "kept")
				w.wantCopies("private", "kept")
				if test.purgeFirst {
					w.purge("n/chat/a")
				}
				snapshot := w.Snapshot()
				w.Delete(w.feed)
				if !test.purgeFirst {
					w.purge("n/chat/a")
				}
				w.Advance(2 * time.Hour)
				client := w.Any().SDK()
				w.Must(errorOf(client.UndeleteStream(w.Context(), &sdk.Undelete{Stream: feedStream, As: test.as, Snapshot: snapshot, RequestId: "1"})))
				w.Must(client.DeleteSnapshot(w.Context(), snapshot))
				w.Advance(2 * time.Hour)
				w.Kill()
				w.Start()
				w.drain(w.queue(test.as), "kept")
				if feeds := w.purge("n/chat/b").Feeds(); !slices.Equal(feeds, []string{test.as}) {
					t.Errorf("a purge names the feeds %q, want %s", feeds, test.as)
				}
			})
		})
	}
}

func TestPushStartsNoCallAfterAPurge(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		var private, others atomic.Int32
		hanging, resume := make(chan struct{}), make(chan struct{})
		w.Serve(receiverAddress, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); string(body) != "private" {
				others.Add(1)
			} else if private.Add(1) == 50 { // The calls so far were quick, so more jobs are leased ahead.
				close(hanging)
				<-resume
			}
		}))
		w.source("a", slices.Repeat([]string{"private"}, 200)...)
		w.source("b", "other")
		w.awaitCopies(201)
		w.Must(errorOf(w.Any().SDK().Queue(feedStream, "hook").ConfigurePush(w.Context(), sdk.PushOptions{URL: "http://" + receiverAddress, Concurrency: 1})))
		<-hanging
		w.purge("n/chat/a")
		close(resume)
		w.Eventually("the other job is pushed", func() bool { return others.Load() == 1 })
		if n := private.Load(); n != 50 {
			t.Errorf("%d calls began after the purge", n-50)
		}
	}, allowReceiver)
}

func TestPurgeReportsARedrivenJobThatIsNotErasedYet(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		q := w.queue(feedStream)
		w.source("a", "private")
		w.bury(1)
		w.Must(errorOf(q.RedriveAll(w.Context())))
		if !w.purge("n/chat/a").DeadLettersPending {
			t.Error("the purge says that all letters are erased")
		}
		w.source("b", "other")
		w.drain(q, "other")
		if w.purge("n/chat/a").DeadLettersPending {
			t.Error("the letter is still pending after the queue has skipped it")
		}
	})
}

func TestPurgeOfAFoldedNameHoldsForAnUndeletedFeed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: foldOften, Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		source := w.source("a", "private")
		w.source("b", "kept")
		w.wantCopies("private", "kept")
		w.Delete(source)
		awaitFold(c, source.Stream)
		snapshot := w.Snapshot()
		w.Delete(w.feed)
		w.purge("n/chat/a")
		w.Must(errorOf(w.Any().SDK().UndeleteStream(w.Context(), &sdk.Undelete{Stream: feedStream, Snapshot: snapshot, RequestId: "1"})))
		w.drain(w.queue(feedStream), "kept")
	})
}

func TestOldPurgesAreForgottenWhileNewOnesArrive(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: foldOften, Flags: []string{"--snapshot-every=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		const hours, keptSnapshots = 10, 2
		var snapshots []string
		for i := range hours {
			if snapshots = append(snapshots, w.Snapshot()); i >= keptSnapshots {
				w.Must(w.Any().SDK().DeleteSnapshot(w.Context(), snapshots[i-keptSnapshots]))
			}
			w.purge(w.Create(fmt.Sprint("n/chat/", i), 1)[0].Stream.String())
			w.Advance(time.Hour)
		}
		if recorded, _, err := w.Any().Catalog.PurgedNames().List(w.Context(), "n"); len(recorded) > 3*keptSnapshots || err != nil {
			t.Errorf("the catalog has %d of %d purges (error %v), want only the recent ones", len(recorded), hours, err)
		}
	})
}

func TestPurgeHoldsAfterARestoreFromABackupCopy(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.source("a", "dead")
		w.bury(1)
		w.Append(w.Shard("n/chat/a", 0), "waiting")
		w.source("b", "kept")
		w.wantCopies("dead", "waiting", "kept")
		w.purge("n/chat/a")
		second := mem.New("second")
		w.Must(errorOf(backup.Copy(t.Context(), backup.CopyOptions{From: w.Bucket, To: second, Snapshot: w.Snapshot()})))
		w.Kill()
		w.Cluster, _ = w.Restored(second, restore.Options{})
		w.drain(w.Any().SDK().Queue(feedStream, "later"), "kept")
		w.wantLetters()
	})
}

func TestSourceThatARestoreHasNoRecordsOfCanBePurged(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Must(errorOf(w.Any().SDK().UpdateNamespace(w.Context(), "n", &sdk.NamespaceSettings{CreateOnAppend: new(true)}, 0)))
		w.Must(errorOf(w.Any().SDK().Append(w.Context(), "n/chat/a", []sdk.Record{{Value: []byte("private")}})))
		w.bury(1)
		w.Advance(time.Minute)
		w.restoreAfterCrash()
		w.wantLetters("private")
		d, err := w.Any().SDK().DeleteStreams(w.Context(), "n/chat/", sdk.DeleteStreamsOptions{Purge: true})
		if w.Must(err); len(d.GetStreams()) != 1 {
			t.Errorf("the purge returns %v, want the source", d)
		}
		w.wantLetters()
	})
}
