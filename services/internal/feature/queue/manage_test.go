package queue

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

// refusingHost has a source with one shard, and cannot create the internal stream of a queue.
type refusingHost struct {
	Host
	refusal  error
	hasQueue bool
}

func (h *refusingHost) Route(_ context.Context, c Call) (Reply[any], error) {
	switch c.Request.(type) {
	case CreateRequest:
		h.hasQueue = true
	case ForgetRequest:
		h.hasQueue = false
	}
	return Reply[any]{Refusal: Refusal{Missing: !h.hasQueue}}, nil
}

func (h *refusingHost) DeadLetters(context.Context, Ref, bool) (meta.ShardID, error) {
	return meta.ShardID{}, h.refusal
}

func TestQueueThatAQuotaHasNotAdmittedDoesNotRemain(t *testing.T) {
	for _, refusal := range []error{
		meta.Errorf(meta.ErrExhausted, "the namespace has too many queues"),
		&meta.Throttled{RetryAfter: time.Second, Why: "the streams of the namespace are being counted"},
	} {
		host := &refusingHost{refusal: refusal}
		q := Ref{Stream: meta.StreamName{Namespace: "logs", Name: "jobs"}, Incarnation: 1, Shards: 1, Group: "workers"}
		_, _, err := (&Service{host: host}).Configure(t.Context(), q, Settings{})
		if !errors.Is(err, refusal) {
			t.Errorf("error of Configure = %v, want %v", err, refusal)
		}
		if host.hasQueue {
			t.Errorf("the source has the queue after %q, want no queue", refusal)
		}
	}
}
