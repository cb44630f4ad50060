package feature_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file has queues on feeds.

// queue creates a queue.
func (w *feedWorld) queue(stream string) *sdk.Queue {
	w.T.Helper()
	_, err := w.Any().Client.Queues.ConfigureQueue(w.Context(), &varvev1.ConfigureQueueRequest{Stream: stream, Group: "workers"})
	w.Must(err)
	return w.Any().SDK().Queue(stream, "workers")
}

func (w *feedWorld) appendWith(stream string, header sdk.Header) (*varvev1.AppendResponse, error) {
	r := &varvev1.Record{Value: []byte("job"), Headers: []*varvev1.Header{{Key: header.Key, Value: header.Value}}}
	return w.Any().Client.Streams.Append(w.Context(), &varvev1.AppendRequest{Stream: stream, Records: []*varvev1.Record{r}})
}

func TestCopyIsDueWhenItsOriginalIs(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Must(w.createFeed("n/bare", &varvev1.Feed{Patterns: []string{"chat/*"}, OmitValues: true}))
		queues := map[string]*sdk.Queue{"with values": w.queue(feedStream), "without values": w.queue("n/bare")}
		w.Create("n/chat/a", 1)
		resume, due := w.stall(), time.Now().Add(time.Hour)
		w.Must(errorOf(w.appendWith("n/chat/a", sdk.Delay(time.Hour))))
		w.Must(errorOf(w.appendWith("n/chat/a", sdk.DeliverAt(due))))
		w.Advance(time.Minute)
		resume()
		w.wantCopies("job", "job")
		for name, q := range queues {
			for offset := range uint64(2) {
				job, err := q.Status(w.Context(), sdk.Position{Offset: offset})
				w.Must(err)
				if job.State != sdk.JobDelayed || job.DueTime.Sub(due).Abs() > 5*time.Second {
					t.Errorf("in the feed %s, job %d is %s and due at %v, want it delayed until %v", name, offset, job.State, job.DueTime, due)
				}
			}
		}
	})
}

func TestDelayMustNotOutlastAFeedWithAQueue(t *testing.T) {
	const day = 24 * time.Hour
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Create("n/chat/a", 1)
		w.Create("n/other", 1)
		w.Must(errorOf(w.appendWith("n/chat/a", sdk.Delay(14*day)))) // The feed has no queue.
		w.queue(feedStream)
		w.Advance(10 * time.Second)
		w.Must(errorOf(w.appendWith("n/chat/a", sdk.Delay(6*day))))
		w.Must(errorOf(w.appendWith("n/other", sdk.Delay(14*day))))
		if _, err := w.appendWith("n/chat/a", sdk.Delay(14*day)); err == nil || !strings.Contains(err.Error(), "retention of feed n/all") {
			t.Fatalf("the append's error is %v, want one that names the feed's retention", err)
		}
		settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(15 * day)}
		w.Must(errorOf(w.Any().Client.Catalog.UpdateStream(w.Context(), &varvev1.UpdateStreamRequest{Stream: feedStream, Settings: settings})))
		w.Eventually("the delay is accepted", func() bool { return errorOf(w.appendWith("n/chat/a", sdk.Delay(14*day))) == nil })
	})
}

func TestQueueOfAFeedExplainsThePositionOfASource(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		q := w.queue(feedStream)
		w.Advance(time.Second)
		source := w.source("a", "one")
		w.wantCopies("one")
		_, err := q.Cancel(w.Context(), sdk.Position{Incarnation: uint64(source.Incarnation)})
		if !errors.Is(err, sdk.ErrInvalid) || !strings.Contains(err.Error(), "is a feed") {
			t.Errorf("the error for a source's position is %v, want one that says that this is a feed", err)
		}
		w.Delete(w.feed)
		w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
		w.Advance(10 * time.Second)
		if _, err := q.Cancel(w.Context(), sdk.Position{Incarnation: uint64(w.feed.Incarnation)}); !errors.Is(err, sdk.ErrStreamDeleted) {
			t.Errorf("the error for a position of the deleted feed is %v, want %v", err, sdk.ErrStreamDeleted)
		}
	})
}

// finishJobs receives and acknowledges a number of jobs, and returns their ids by their values.
func (w *feedWorld) finishJobs(n int) map[string]string {
	w.T.Helper()
	q, ids := w.Any().SDK().Queue(feedStream, "workers"), map[string]string{}
	w.Eventually("the jobs arrive", func() bool {
		jobs, _ := q.Receive(w.Context(), n, time.Second) // A shard may still be starting.
		for _, j := range jobs {
			w.Must(j.Ack(w.Context()))
			ids[string(j.Value)] = j.ID
		}
		return len(ids) >= n
	})
	return ids
}

func TestCopyThatIsMadeAgainKeepsItsJobID(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.queue(feedStream)
		w.Snapshot()
		source := w.Create("n/chat/a", 1)[0]
		w.Archive(source, "kept")
		w.Append(source, "lost")
		before := w.finishJobs(2)
		w.restoreAfterCrash() // The feed has lost both copies, and the source one record.
		w.Append(source, "new")
		after := w.finishJobs(2)
		w.wantCopies("kept", "new")
		if before["kept"] == "" || after["kept"] != before["kept"] {
			t.Errorf("the record has the id %q after the restore, want %q", after["kept"], before["kept"])
		}
		if after["new"] == before["lost"] || after["new"] == after["kept"] {
			t.Errorf("a new record has the id of another: the ids were %v, and are %v", before, after)
		}
	}, "--shared-below=0")
}

func TestProducerCannotChooseAJobID(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Create("n/other", 1)
		for range 2 {
			w.Must(errorOf(w.appendWith("n/other", sdk.Header{Key: "varve-source-written", Value: []byte("1")})))
		}
		jobs, err := w.queue("n/other").Receive(w.Context(), 2, time.Second)
		w.Must(err)
		if len(jobs) != 2 || jobs[0].ID == jobs[1].ID {
			t.Errorf("the queue delivers %v, want two jobs with different ids", jobs)
		}
	})
}

func TestDelayedAppendsToASourceOutlastTheCatalog(t *testing.T) {
	const day = 24 * time.Hour
	// Only a shard with one replica takes appends without the catalog.
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		w.source("a", "first")
		w.queue(feedStream)
		settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(15 * day)}
		w.Must(errorOf(w.Any().Client.Catalog.UpdateStream(w.Context(), &varvev1.UpdateStreamRequest{Stream: feedStream, Settings: settings})))
		p := w.Any().SDK().Producer("n/chat/a")
		send := func() {
			w.Must(p.AppendAsync(w.Context(), sdk.Record{Headers: []sdk.Header{sdk.Delay(14 * day)}}, nil))
			w.Must(p.Flush(w.Context()))
		}
		send()
		end := w.CatalogOutage()
		time.Sleep(3 * time.Second)
		send()
		end()
		w.Must(p.Close(w.Context()))
		w.wantCopies("first", "", "")
	})
}
