package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
)

// answerSlot passes the broker's answer to the goroutine that waits for it. Appends reuse the slots.
type answerSlot struct {
	result broker.Result
	err    error
	filled chan struct{}
	fill   func(broker.Result, error) // It is made once, because a function value is an allocation.
}

func newAnswerSlot() any {
	slot := &answerSlot{filled: make(chan struct{}, 1)}
	slot.fill = func(result broker.Result, err error) {
		slot.result, slot.err = result, err
		slot.filled <- struct{}{}
	}
	return slot
}

// appendAcknowledged gives a batch to the broker, and waits for its acknowledgement.
func (s Records) appendAcknowledged(ctx context.Context, id meta.ShardID, a *broker.Append) (broker.Result, error) {
	slot := s.answerSlots.Get().(*answerSlot)
	if err := s.propose(ctx, id, a, slot.fill); err != nil {
		s.answerSlots.Put(slot)
		return broker.Result{}, err
	}
	select {
	case <-slot.filled:
		result, err := slot.result, slot.err
		s.answerSlots.Put(slot)
		return result, err
	case <-ctx.Done(): // The broker will still fill the slot, so no other append may get it.
		return broker.Result{}, meta.Errorf(meta.ErrUnknown, "the batch was not acknowledged in time and may be stored: %w", context.Cause(ctx))
	}
}
