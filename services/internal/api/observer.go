package api

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/queue"
)

// observer implements [broker.Observer].
type observer struct{ *core }

func (o observer) MaintainTable(t *broker.Term, st Stream, shard uint32) {
	o.tables.Maintain(tableShard{t}, (&target{st}).tableShard(shard))
}

func (o observer) NextKeyExpiry(ctx context.Context, t *broker.Term, st Stream, shard uint32) (meta.Micros, error) {
	return o.tables.NextExpiry(ctx, tableShard{t}, (&target{st}).tableShard(shard))
}

func (o observer) ResumeQueue(q queue.Ref, id meta.ShardID) { o.queues.Resume(q, id) }
