package feature_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/node/restore"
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

func TestDelayMayOutlastTheRetentionOfAFeed(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.setRetention(5 * time.Minute)
		w.Create("n/chat/a", 1)
		q := w.queue(feedStream)
		w.Must(errorOf(w.appendWith("n/chat/a", sdk.Delay(15*time.Minute))))
		w.Advance(16 * time.Minute)
		w.drain(q, "job")
	})
}

// remind appends a job with a delay, and returns its position.
func (w *feedWorld) remind(stream, value string, delay time.Duration) sdk.Position {
	w.T.Helper()
	p := w.Any().SDK().Producer(stream)
	at, err := p.Append(w.Context(), jobRecord("", value, delay))
	w.Must(errors.Join(err, p.Close(w.Context())))
	return at
}

func (w *feedWorld) wantState(job sdk.JobStatus, err error, want sdk.JobState) {
	w.T.Helper()
	if w.Must(err); job.State != want {
		w.T.Errorf("the job is %s, want %s", job.State, want)
	}
}

// drain finishes the available jobs of the feed's queue, and checks their values.
func (w *feedWorld) drain(q *sdk.Queue, want ...string) {
	w.T.Helper()
	var got []string
	for {
		jobs, err := q.Receive(w.Context(), 100, 2*time.Second)
		if w.Must(err); len(jobs) == 0 {
			break
		}
		for _, j := range jobs {
			got = append(got, string(j.Value))
			w.Must(j.Ack(w.Context()))
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.T.Errorf("the queue delivers %q, want %q", got, want)
	}
}

func TestPositionOfAnAppendCancelsItsJobInAFeed(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		q, at := w.queue(feedStream), map[string]sdk.Position{}
		for _, name := range []string{"a", "b", "c", "late", "deleted"} {
			w.Advance(time.Second)
			w.Create("n/chat/"+name, 1)
		}
		for _, name := range []string{"a", "b", "c", "deleted"} {
			at[name] = w.remind("n/chat/"+name, name, time.Hour)
		}
		job, err := q.Cancel(w.Context(), at["a"]) // It may not be copied yet.
		w.wantState(job, err, sdk.JobCancelled)
		w.Delete(w.Shard("n/chat/deleted", 0))
		if _, err := q.Cancel(w.Context(), at["deleted"]); !errors.Is(err, sdk.ErrInvalid) || !strings.Contains(err.Error(), "name the source") {
			t.Errorf("without the name of a deleted source, the error is %v, want one that asks for it", err)
		}
		resume := w.stall()
		at["late"] = w.remind("n/chat/late", "late", time.Hour)
		_, err = w.jobsOf(w.Any()).CancelJob(w.Context(), &varvev1.CancelJobRequest{
			Stream: feedStream, Group: "workers", Source: "n/chat/late", Incarnation: new(at["late"].Incarnation),
		})
		nodetest.Refused(t, err, varvev1.Reason_REASON_UNAVAILABLE)
		w.Advance(5 * time.Minute)
		resume()
		for _, name := range []string{"b", "late", "deleted"} {
			job, err = q.From("n/chat/"+name).Cancel(w.Context(), at[name])
			w.wantState(job, err, sdk.JobCancelled)
		}
		job, err = q.From("n/chat/c").Status(w.Context(), at["c"])
		w.wantState(job, err, sdk.JobDelayed)
		if _, err = q.From("n/chat/c").Cancel(w.Context(), at["a"]); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("with the name of another source, the error is %v, want that the job is not found", err)
		}
		w.Advance(time.Hour)
		w.drain(q, "c")
	})
}

func (w *feedWorld) jobsOf(n *nodetest.Node) varvev1connect.JobServiceClient {
	return varvev1connect.NewJobServiceClient(n.Client.HTTP2, n.Client.URL)
}

func TestPositionOfASourceNamesNoOtherJob(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.queue(feedStream)
		source := w.Create("n/chat/a", 1)[0]
		w.Snapshot()
		w.Archive(source, "kept")
		lost := w.remind("n/chat/a", "lost", time.Hour)
		w.wantCopies("kept", "lost")
		w.archiveFeed()
		w.restoreAfterCrash() // The feed has the copy of a record that its source has lost.
		replacement, q := w.remind("n/chat/a", "new", time.Hour), w.Any().SDK().Queue(feedStream, "workers")
		if replacement.Offset != lost.Offset {
			t.Fatalf("the new record has offset %d, want %d", replacement.Offset, lost.Offset)
		}
		if _, err := q.From("n/chat/a").Cancel(w.Context(), lost); !errors.Is(err, sdk.ErrRewound) {
			t.Errorf("the error for a lost record is %v, want %v", err, sdk.ErrRewound)
		}
		job, err := q.From("n/chat/a").Cancel(w.Context(), replacement)
		w.wantState(job, err, sdk.JobCancelled)
		w.Advance(time.Hour)
		w.drain(q, "kept", "lost")

		w.Delete(w.feed)
		w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
		w.Advance(10 * time.Second)
		if _, err := q.Cancel(w.Context(), sdk.Position{Incarnation: uint64(w.feed.Incarnation)}); !errors.Is(err, sdk.ErrStreamDeleted) {
			t.Errorf("the error for a position of the deleted feed is %v, want %v", err, sdk.ErrStreamDeleted)
		}
	}, "--shared-below=0")
}

func (w *feedWorld) setRetention(age time.Duration) {
	w.T.Helper()
	settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(age)}
	w.Must(errorOf(w.Any().Client.Catalog.UpdateStream(w.Context(), &varvev1.UpdateStreamRequest{Stream: feedStream, Settings: settings, Confirm: true})))
	w.Advance(10 * time.Second)
}

func (w *feedWorld) feedStart() uint64 {
	w.T.Helper()
	positions, err := w.Any().SDK().Positions(w.Context(), sdk.Shard{Stream: feedStream}, "workers")
	w.Must(err)
	return positions[0].Start
}

func TestRetentionKeepsADelayedCopyThatIsOlderThanTheQueue(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.setRetention(5 * time.Minute)
		w.Create("n/chat/a", 1)
		w.remind("n/chat/a", "remind", 40*time.Minute)
		w.wantCopies("remind")
		q := w.queue(feedStream)
		w.Advance(30 * time.Minute)
		w.drain(q)
		w.Advance(11 * time.Minute)
		w.drain(q, "remind")
		w.Within(20*time.Minute, "retention removes the finished job", func() bool {
			w.Advance(time.Minute)
			return w.feedStart() > 0
		})
	})
}

func TestQueuesSkipWhatAnUndeleteRecovers(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		q, asking := w.queue(feedStream), w.Any().SDK().Queue(feedStream, "recovery")
		w.Must(errorOf(asking.Configure(w.Context(), sdk.QueueSettings{Filter: "varve-source-recovered"})))
		w.Append(w.Create("n/other", 1)[0], "old")
		snapshot := w.Snapshot()
		w.Must(errorOf(w.Any().SDK().UndeleteStream(w.Context(), &sdk.Undelete{Stream: "n/other", As: "n/chat/a", Snapshot: snapshot, RequestId: "1"})))
		w.Must(errorOf(w.Any().SDK().UpdateStream(w.Context(), "n/chat/a", &sdk.StreamSettings{ProducersMax: new(uint64(7))}, 0, 0)))
		w.Append(w.Shard("n/chat/a", 0), "new")
		w.wantCopies("old", "new")
		w.drain(q, "new")
		w.drain(asking, "old")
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

func TestQueuesSkipTheOldRecordsOfAnAdoptedSource(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.queue(feedStream)
		resume := w.stall()
		source := w.source("a", "old")
		w.Snapshot()
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Include: []string{feedStream}})
		resume()
		w.Must(errorOf(w.Any().SDK().AdoptLeftOut(w.Context(), []string{"n/chat/a"}, false)))
		w.Append(source, "new")
		w.wantCopies("old", "new")
		w.drain(w.queue(feedStream), "new")
	})
}
