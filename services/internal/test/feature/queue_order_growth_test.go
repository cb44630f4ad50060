package feature_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestAnOrderedQueueFinishesOlderRecordsBeforeThoseOfAddedShards(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true, Lease: time.Hour})
		w.put(0, jobRecord("k", "1", 0), jobRecord("other", "next year", 365*24*time.Hour))
		w.Grow(jobsStream, 2)
		w.put(0, jobRecord("k", "2", 0)) // Its producer has not heard of the growth.
		w.Advance(time.Second)
		w.put(1, jobRecord("k", "3", 0))
		for _, want := range []string{"1#1", "2#1", "3#1"} {
			job := w.await(want)
			w.Advance(time.Second)
			w.restartLeader(1)
			w.expect("")
			w.ok(job.Ack(w.ctx))
		}
	})
}

func TestAnOrderedQueueFollowsKeysThatMovedBetweenOldShards(t *testing.T) {
	withQueue(t, 2, func(_ *testing.T, w *queueWorld) {
		w.put(0, jobRecord("a", "a1", 0))
		w.put(1, jobRecord("b", "b1", 0))
		w.Advance(time.Second)
		w.Grow(jobsStream, 3)
		w.Advance(time.Second)
		w.put(1, jobRecord("a", "a2", 0))
		w.put(0, jobRecord("b", "b2", 0))
		w.configure(sdk.QueueSettings{Ordered: true})
		for range 2 {
			for _, want := range []string{"a1#1 b1#1", "a2#1 b2#1"} {
				for _, job := range w.expect(want) {
					w.ok(job.Ack(w.ctx))
				}
				w.Advance(time.Second)
			}
			for shard := range uint32(2) {
				w.ok(errorOf(w.client.CommitPosition(w.ctx, jobsStream, "workers", sdk.Position{Shard: shard}, sdk.CommitOptions{Rewind: true})))
			}
		}
		w.is(errorOf(w.client.GrowStream(w.ctx, jobsStream, 4, 0)), sdk.ErrInvalid)
		w.Grow(jobsStream, 6)
	})
}

func TestAnOrderedPushFinishesOlderRecordsBeforeThoseOfAddedShards(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.answer(func(http.ResponseWriter, pushCall) { time.Sleep(time.Second) })
		w.push(&varvev1.QueueSettings{Ordered: new(true)})
		for i := range 5 {
			w.put(0, jobRecord("k", fmt.Sprint("old", i), 0))
		}
		w.Grow(jobsStream, 2)
		w.put(1, jobRecord("k", "new", 0))
		if early := w.called("old4", 1).at.Add(time.Second).Sub(w.called("new", 1).at); early > 0 {
			t.Errorf("the job in the added shard was sent %s before the last older one was finished", early)
		}
	})
}
