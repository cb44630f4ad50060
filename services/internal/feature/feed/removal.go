package feed

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// AwaitCopies waits until the feeds have a source's present records below an offset, so that those can be removed.
// It does not wait for a feed that is stuck. The error is a [meta.NotLeader] if another broker leads the source.
func (s *Service) AwaitCopies(ctx context.Context, id meta.ShardID, before meta.Offset) error {
	shard, err := s.broker.Lead(ctx, id)
	if err == nil {
		err = shard.Drain(ctx) // An append may have been acknowledged before its commit.
	}
	if err != nil {
		return err
	}
	for r := range s.routesOf(id.Stream) {
		st, err := shard.State(r.position)
		if err != nil {
			return err
		}
		for polls := 1; ctx.Err() == nil && r.copying(id, min(before, st.Tail)); polls++ {
			job.Sleep(ctx, job.Backoff{First: time.Millisecond, Max: minPause}.Delay(polls))
		}
	}
	return context.Cause(ctx)
}

// copying reports whether a source has uncopied records below an offset, and is not stuck.
func (r *route) copying(id meta.ShardID, before meta.Offset) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	src := r.sources[id]
	if src == nil || src.deleted || src.copied.next >= before {
		return false
	}
	return r.err == nil && src.err == nil || r.broker.Now()-src.oldest < meta.Micros(stalledAfter.Microseconds())
}
