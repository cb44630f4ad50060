package feature_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func TestAnOrderedQueueFindsNothingToWaitForInAbortedRecords(t *testing.T) {
	for _, idle := range []time.Duration{0, 3 * time.Minute} {
		t.Run(fmt.Sprint("idle for ", idle), func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				w.configure(sdk.QueueSettings{Ordered: true})
				w.put(0, jobRecord("k", "1", 0))
				w.ok(w.await("1#1").Ack(w.ctx))
				abort := errors.New("abort")
				err := w.client.Transact(w.ctx, func(tx *sdk.Tx) error {
					w.ok(tx.Append(w.ctx, jobsStream, jobRecord("k", "aborted", 0)))
					return abort
				})
				if !errors.Is(err, abort) {
					t.Fatalf("the transaction ends with %v, want its abort", err)
				}
				w.Grow(jobsStream, 2)
				w.Advance(idle)
				w.put(1, jobRecord("k", "2", 0))
				w.await("2#1")
			}, "--hibernate-after=1m")
		})
	}
}
