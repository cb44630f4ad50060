package feature_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func roleRecord(role, value string, delay time.Duration) sdk.Record {
	r := jobRecord("chat", value, delay)
	r.Headers = append(r.Headers, sdk.Header{Key: "role", Value: []byte(role)})
	return r
}

func TestFilterSkipsRecordsForGood(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true, Filter: "role=user"})
		w.put(0, roleRecord("agent", "reply", 0), roleRecord("user", "first", 0), roleRecord("agent", "reply", 0), jobRecord("chat", "bare", 0),
			roleRecord("user", "second", 0), roleRecord("agent", "late reply", time.Minute), roleRecord("user", "late", time.Minute))
		first := w.expect("first#1")[0]
		w.wantJobs(sdk.JobsOptions{Key: "chat"}, "0:1 chat running, 0:4 chat blocked, 0:6 chat delayed")
		w.ok(first.Reject(w.ctx, "no"))
		w.configure(sdk.QueueSettings{MaxUnfinished: 50}) // It keeps the filter.
		w.restartLeader(0)
		w.ok(w.await("second#1").Ack(w.ctx))
		w.Advance(time.Minute)
		w.ok(w.await("late#1").Ack(w.ctx))
		w.expect("")
		w.awaitEmpty()

		w.configure(sdk.QueueSettings{Filter: "role=nobody"})
		w.ok(errorOf(w.RedriveAll(w.ctx)))
		w.ok(w.await("first#1").Ack(w.ctx))
		w.configure(sdk.QueueSettings{NoFilter: true})
		w.put(0, roleRecord("agent", "unfiltered", 0))
		w.expect("unfiltered#1")
		if d := w.describe(); d.GetSettings().Filter != nil || d.GetShards()[0].GetRemoved() > 0 {
			t.Errorf("the queue is {%v}, want no filter and no removed records", d)
		}
	})
}

func TestBadFilterCreatesNoQueue(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		bad := sdk.QueueSettings{Filter: "role==user"}
		w.is(errorOf(w.Configure(w.ctx, bad)), sdk.ErrInvalid)
		w.is(errorOf(w.ConfigurePush(w.ctx, sdk.PushOptions{URL: "http://" + receiverAddress, Settings: bad})), sdk.ErrInvalid)
		w.is(errorOf(w.Describe(w.ctx)), sdk.ErrNotFound)
	})
}

func TestFilterOnCopiesWithoutHeaders(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Must(w.createFeed("n/bare", &varvev1.Feed{Patterns: []string{"chat/*"}, OmitValues: true}))
		users := sdk.QueueSettings{Filter: "role=user"}
		if _, err := w.Any().SDK().Queue("n/bare", "workers").Configure(w.Context(), users); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("a filter on a feed without values returns %v, want %v", err, sdk.ErrInvalid)
		}
		w.limitValues(1 << 20)
		q := w.queue(feedStream)
		w.Must(errorOf(q.Configure(w.Context(), users)))
		w.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/chat/a", Settings: &varvev1.StreamSettings{MaxRecordBytes: new(uint64(4 << 20))}})
		records := []sdk.Record{roleRecord("agent", "reply", 0), roleRecord("user", strings.Repeat("x", 2<<20), 0), roleRecord("user", "small", 0)}
		w.Must(errorOf(w.Any().SDK().Append(w.Context(), "n/chat/a", records)))
		w.drain(q, "small")
		w.wantLetters("") // The copy of the large record has lost its headers, so the filter cannot judge it.
	})
}
