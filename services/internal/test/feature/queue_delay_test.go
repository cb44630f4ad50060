package feature_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func (w *queueWorld) send(records ...sdk.Record) {
	w.T.Helper()
	_, err := w.client.Append(w.ctx, jobsStream, records)
	w.ok(err)
}

func delayed(value string, d time.Duration) sdk.Record {
	return sdk.Record{Value: []byte(value), Headers: []sdk.Header{sdk.Delay(d)}}
}

// finish is expect that also acknowledges the jobs.
func (w *queueWorld) finish(want string) {
	w.T.Helper()
	w.ok(w.Ack(w.ctx, w.expect(want)...))
}

func (w *queueWorld) moveLeader() {
	w.Lead(w.Leader(w.shard(0)).Others()[0], w.shard(0))
}

// Rows: Q7
func TestDelayedJobsSurviveFailoverHibernationAndRestore(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		began := time.Now()
		w.send(delayed("c", 5*time.Minute), delayed("a", 10*time.Second), sdk.Record{Value: []byte("now")}, delayed("b", 2*time.Minute))
		w.Holds(w.shard(0), "c", "a", "now", "b")
		w.finish("now#1")
		if s := w.describe().GetShards()[0]; s.GetBacklog() != 3 || s.GetDelayed() != 3 || s.GetScheduled() != 3 || s.GetPosition() != 0 {
			t.Errorf("the shard is {%v}, want three scheduled jobs from position 0", s)
		}
		dueAfter := func(d time.Duration, want string) {
			t.Helper()
			jobs, err := w.Receive(w.ctx, 10, time.Hour)
			w.ok(err)
			if late := time.Since(began) - d; len(jobs) != 1 || string(jobs[0].Value) != want || late < 0 || late > time.Second {
				t.Fatalf("received %d jobs %v after %s was due, want that job on time", len(jobs), late, want)
			}
			w.ok(jobs[0].Ack(w.ctx))
		}
		w.moveLeader()
		dueAfter(10*time.Second, "a")
		w.AwaitHibernation(w.shard(0))
		dueAfter(2*time.Minute, "b")
		w.Snapshot()
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{})
		w.Queue = w.SDK(sdk.Options{}).Queue(jobsStream, "workers")
		dueAfter(5*time.Minute, "c")
		w.awaitEmpty()
	}, "--hibernate-after=10s")
}

// Rows: Q7
func TestDelayedJobsDoNotCountAsUnfinished(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxUnfinished: 1})
		w.send(append(slices.Repeat([]sdk.Record{delayed("later", time.Hour)}, 10_000), delayed("soon", time.Second))...)
		w.add(0, "now")
		w.finish("now#1")
		w.moveLeader()
		time.Sleep(time.Second)
		w.finish("soon#1")
	})
}

// Rows: Q6, Q7
func TestTrimmedDelayedJobsAreCounted(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.send(delayed("a", time.Minute), delayed("b", time.Minute), delayed("c", time.Minute))
		w.expect("")
		w.Advance(30 * time.Second) // The lane ends.
		_, err := w.client.Trim(w.ctx, sdk.Shard{Stream: jobsStream}, 2)
		w.ok(err)
		w.Eventually("two jobs count as removed", func() bool {
			s := w.describe().GetShards()[0]
			return s.GetRemoved() == 2 && s.GetBacklog() == 1
		})
		time.Sleep(30 * time.Second)
		w.expect("c#1")
	})
}

func TestABadDelayIsRefusedInEveryProtocol(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n, day := c.Any(), durationpb.New(24*time.Hour)
		c.Create("default/plain", 1)
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/retained", Settings: &varvev1.StreamSettings{RetentionAge: day}})
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/expiring", Ttl: day})
		for _, x := range []struct {
			stream, name, value string
			accepted            bool
		}{
			{"plain", batch.DelayHeader, "365d", true},
			{"plain", batch.DelayHeader, "367d", false},
			{"plain", batch.DelayHeader, "10", false},
			{"plain", batch.DelayHeader, "-1s", false},
			{"plain", batch.DeliverAtHeader, "1969-01-01T00:00:00Z", true},
			{"plain", batch.DeliverAtHeader, "9999-01-01T00:00:00Z", false},
			{"plain", batch.DeliverAtHeader, fmt.Sprintf("%013d", time.Now().Add(time.Hour).UnixMilli()), true},
			{"plain", batch.DeliverAtHeader, fmt.Sprint(time.Now().Add(time.Hour).Unix()), false},
			{"retained", batch.DelayHeader, "23h", true},
			{"retained", batch.DelayHeader, "25h", false},
			{"expiring", batch.DelayHeader, "25h", false},
		} {
			data := nodetest.Encode(t, batch.Zstd, batch.Record{Value: make([]byte, 1000), Headers: []batch.Header{{Key: x.name, Value: []byte(x.value)}}})
			_, refusal := n.Client.Streams.Append(t.Context(), &varvev1.AppendRequest{Stream: x.stream, Batch: data})
			header := http.Header{"Content-Type": {"text/plain"}}
			header.Set(x.name, x.value)
			response, _, err := n.Client.Do(t.Context(), "POST", "/v1/stream/default/"+x.stream, header, []byte("v"))
			c.Must(err)
			got := [...]bool{refusal == nil, response.StatusCode != http.StatusBadRequest, n.Produce(x.stream, 0, data) == 0}
			if got != [...]bool{x.accepted, x.accepted, x.accepted} {
				t.Errorf("%+v is accepted by Connect, HTTP and Kafka: %v (%v)", x, got, refusal)
			}
		}
	})
}
