package feature_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file checks where a feed begins, what it does with records behind an open transaction, and what it retains.

func TestFeedAndPatternBeginExactly(t *testing.T) {
	var brokers atomic.Int64
	skewed := func(n *nodetest.Node, o *node.Options) {
		offset := new(atomic.Int64)
		offset.Store((brokers.Add(1) - 2) * int64(20*time.Second))
		nodetest.ShiftedClocks(offset)(n, o)
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: skewed}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		var chats, mails []meta.ShardID
		for i, n := range c.Running() {
			chats = append(chats, c.LedBy(n, fmt.Sprint("n/chat/", i)))
			mails = append(mails, c.LedBy(n, fmt.Sprint("n/mail/", i)))
		}
		appendTo := func(ids []meta.ShardID, value string) {
			for _, id := range ids {
				c.Append(id, value)
			}
		}
		appendTo(chats, "before")
		w := &feedWorld{Cluster: c}
		w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
		w.feed = w.Shard(feedStream, 0)
		appendTo(chats, "chat")
		w.wantCopies("chat", "chat", "chat")

		appendTo(mails, "before")
		w.setPatterns("chat/*", "mail/*")
		appendTo(mails, "mail")
		w.wantCopies("chat", "chat", "chat", "mail", "mail", "mail")
		for _, id := range mails { // A new leader has only the append times to go by.
			page, err := w.Any().Client.Streams.Read(w.Context(), &varvev1.ReadRequest{Stream: id.Stream.String(), Start: &varvev1.ReadRequest_Offset{Offset: uint64(len(w.Read(id, 0)) - 1)}})
			w.Must(err)
			row, err := w.Any().Catalog.Stream(w.Context(), w.feed.Stream)
			w.Must(err)
			appended, since := meta.MicrosOf(page.GetRecords()[0].GetAppendTime().AsTime()), row.Config.Feed.SinceFor(id.Stream.Name)
			if appended < since {
				t.Errorf("the new record of %s has the append time %d, want at least %d", id.Stream, appended, since)
			}
		}
	})
}

func TestFeedCopiesNoEarlierRecordBehindATransaction(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		id, w := c.Create("n/chat/a", 1)[0], &feedWorld{Cluster: c}
		w.Append(id, "first")
		w.Must(w.Any().SDK().Transact(w.Context(), func(tx *sdk.Tx) error {
			w.Must(tx.Append(w.Context(), "n/chat/a", sdk.Record{Value: []byte("open")}))
			w.Append(id, "behind")
			w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
			w.Advance(time.Second)
			return nil
		}))
		w.feed = w.Shard(feedStream, 0)
		w.Append(id, "new")
		w.wantCopies("new")
	})
}

func TestFeedCountsTheRecordsBehindATransactionOfADeletedSource(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.Create("n/chat/a", 1)[0]
		_ = w.Any().SDK().Transact(w.Context(), func(tx *sdk.Tx) error { // Its outcome does not matter.
			w.Must(tx.Append(w.Context(), "n/chat/a", sdk.Record{Value: []byte("open")}))
			w.Append(id, slices.Repeat([]string{"behind"}, 10)...)
			w.Delete(id)
			return nil
		})
		w.wantMissed(11, 0)
	})
}

func TestFeedInheritsAShorterRetention(t *testing.T) {
	const day = 24 * time.Hour
	withFeed(t, func(t *testing.T, w *feedWorld) {
		retention := func() time.Duration { return w.describe().GetStream().GetEffective().GetRetentionAge().AsDuration() }
		w.setNamespaceRetention(30 * day)
		if got := retention(); got != 7*day {
			t.Errorf("the retention is %v in a namespace that keeps 30 days, want 7 days", got)
		}
		w.setNamespaceRetention(time.Minute)
		w.source("a", "one")
		w.wantCopies("one")
		w.Within(5*time.Minute, "the copy expires", func() bool {
			ends, err := w.Any().Client.Streams.CheckTail(w.Context(), &varvev1.CheckTailRequest{Stream: feedStream})
			return err == nil && ends.GetStartOffset() == 1
		})
		w.setRetention(time.Hour)
		if got := retention(); got != time.Hour {
			t.Errorf("the retention is %v, want the feed's own hour", got)
		}
	})
}

func (w *feedWorld) setNamespaceRetention(age time.Duration) {
	w.T.Helper()
	ns, err := w.Any().Catalog.Namespace(w.Context(), "n")
	w.Must(err)
	ns.Config.Defaults.RetentionAge = age
	w.Must(errorOf(w.Any().Catalog.Namespaces().Update(w.Context(), "n", ns.Config, 0)))
	w.Advance(10 * time.Second)
}

func TestShortRetentionRepeatsNoCopyAfterAnOutage(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		w.setNamespaceRetention(time.Minute)
		settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(time.Hour)}
		id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/chat/a", Settings: settings})[0]
		const records = 40
		for range records {
			w.Append(id, "value")
			w.Advance(5 * time.Second)
		}
		w.Must(w.Any().Broker.Archive(w.Context(), w.feed))
		resume := w.PauseJob(job.Wake) // The feed gets its leader before the source does.
		w.Kill()
		time.Sleep(5 * time.Minute)
		w.Start()
		tail := func() uint64 {
			ends, err := w.Any().Client.Streams.CheckTail(w.Context(), &varvev1.CheckTailRequest{Stream: feedStream})
			w.Must(err)
			return ends.GetTail()
		}
		tail()
		w.Advance(20 * time.Second)
		resume()
		w.Append(id, "last")
		w.Advance(time.Minute)
		if got := tail(); got != records+1 {
			t.Errorf("the feed has made %d copies, want %d", got, records+1)
		}
	})
}
