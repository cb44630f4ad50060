package expiry

import (
	"context"
	"sync"
)

// maxTurns bounds the streams whose deadlines a broker reads or writes at one time.
const maxTurns = 512

// turns is a lock for each stream, so that concurrent requests make one renewal.
type turns struct {
	held  sync.Map      // By incarnation, a channel that is closed when the turn ends.
	slots chan struct{} // Its capacity is maxTurns.
}

// do runs work in a stream's turn, unless it is no longer needed by then. If ctx ends first, work runs without the turn.
func (t *turns) do(ctx context.Context, key incarnation, needed func() bool, work func()) {
	ended := make(chan struct{})
	defer close(ended)
	for ctx.Err() == nil {
		other, busy := t.held.LoadOrStore(key, ended)
		if !busy {
			defer t.held.Delete(key)
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
		}
		if !needed() {
			return
		}
	}
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-ctx.Done():
	}
	if needed() {
		work()
	}
}
