package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

// LeadQueue makes this broker lead a shard, and keeps the shard from hibernating until the result
// is closed.
func (b *Broker) LeadQueue(ctx context.Context, id meta.ShardID) (queue.Shard, error) {
	s, err := b.shardForClient(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return nil, err
	}
	q := &queueShard{s}
	q.hold(1)
	return q, nil
}

// Archive returns when all that a shard has committed is in the bucket.
func (b *Broker) Archive(ctx context.Context, id meta.ShardID) error {
	s, err := b.shard(ctx, id)
	if err != nil {
		return err
	}
	// A deposed leader might not know of the newest records.
	if _, _, err := s.command(ctx, &replica.Propose{Kind: replica.CheckTail}, 0); err != nil {
		return err
	}
	_, err = s.archive.Flush(ctx)
	return err
}

// DueClock returns the time by which this broker releases delayed records.
func (b *Broker) DueClock() meta.Micros { return b.wallClock.AppendTime(nil) }

// GoQueue runs a task of a queue among the broker's goroutines.
func (b *Broker) GoQueue(name string, task func(context.Context)) {
	b.opts.Group.Go(name, func(ctx context.Context) error {
		task(ctx)
		return nil
	})
}

// queueShard implements [queue.Shard].
type queueShard struct{ *shard }

func (s *queueShard) hold(n int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers += n
}

func (s *queueShard) Close() { s.hold(-1) }

func (s *queueShard) State(group string) (queue.State, <-chan struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return queue.State{}, nil, s.gone
	}
	if !s.serving.Load() {
		return queue.State{}, nil, replica.ErrQueueChanged
	}
	v := s.durable.View()
	st := queue.State{Term: queue.Term{Incarnation: s.id.Incarnation, Lineage: s.durable.Lineage(), Epoch: v.LastEpoch}, Start: v.StartOffset, Tail: max(s.durable.Transactions().Stable(v.Committed), v.StartOffset)}
	st.Crowded = s.durable.GroupsCrowded() || s.b.archiver.StatesCrowded(s.id.Stream)
	st.Now = s.stamp(replica.ProposeBatch)
	for _, st.Position = range s.durable.Positions(group) {
		if q := st.Position.Queue; q != nil {
			st.Generation = q.Generation
		}
	}
	return st, s.changes(), nil
}

func (s *queueShard) Confirm(ctx context.Context) error {
	_, _, err := s.command(ctx, &replica.Propose{Kind: replica.CheckTail}, 0)
	return err
}

func (s *queueShard) Store(ctx context.Context, term queue.Term, progress *entry.QueuePayload) error {
	p := &replica.Propose{Kind: replica.ProposeProgress, Bytes: progress.AppendTo(nil), Lineage: term.Lineage, Epoch: term.Epoch, LSN: term.Generation}
	_, _, err := s.command(ctx, p, int64(len(p.Bytes)))
	return err
}
