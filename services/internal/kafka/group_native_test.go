package kafka_test

import (
	"context"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/kafka"
)

func TestAKafkaGroupCannotChangeTheQueueOfItsName(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("jobs", 1).Shard(0)
		w.Append(id, "a")
		queue := w.Any().SDK().Queue(id.Stream.String(), "g")
		jobs, err := queue.Receive(t.Context(), 1, 0)
		w.Must(err)
		w.Must(jobs[0].Reject(t.Context(), ""))
		w.Grow(id.Stream.String(), 2)
		m := w.groupClient("g", "")
		for partition := range int32(2) {
			m.wantCommit(m.commitRequest("jobs", partition, 0), kafka.CodeInvalidGroupID)
		}
		m.wantDelete(0)
		if d, err := queue.Describe(t.Context()); err != nil || d.GetDeadLetters() != 1 {
			t.Errorf("the queue is %v, %v, want it to keep its dead letter", d, err)
		}
	})
}

func TestANativeMemberContinuesFromTheTailAtWhichItBegan(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id := w.createTopic("events", 1).Shard(0)
		w.Append(id, "old")
		w.groupClient("g", "").commit("events", 0, 1000)
		for _, want := range []string{"", "new"} {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			var got string
			for r := range w.Any().SDK().Group(id.Stream.String(), "g").Records(ctx) {
				got += string(r.Value)
			}
			cancel()
			if got != want {
				t.Errorf("the member read %q, want %q", got, want)
			}
			w.Append(id, "new")
		}
	})
}
