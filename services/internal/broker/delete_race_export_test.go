package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Learn reads a shard's row in the background, as a leader's first message does.
func (b *Broker) Learn(id meta.ShardID) {
	b.inbox.learn(&replica.Message{Kind: replica.MsgFence, Shard: id})
}

// OpenShard finds or creates a replica without leading it.
func (b *Broker) OpenShard(ctx context.Context, id meta.ShardID) error {
	_, err := b.shard(ctx, id)
	return err
}
