package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
)

// FindLeader returns the broker that leads a shard. If the leader is gone, it has another one
// take over. For a shard without replicas, which it does not wake, it returns the broker that
// would lead it.
func (b *Broker) FindLeader(ctx context.Context, id meta.ShardID) (meta.BrokerID, error) {
	if s := b.shards.find(id); s == nil || s.mayHibernate() {
		row, err := b.opts.Catalog.Shard(ctx, id)
		if err != nil {
			return "", err
		}
		if move, leader, _ := b.placer.place(row); move == form {
			return leader.ID, nil
		}
	}
	_, err := b.Ends(ctx, id)
	if other, ok := errors.AsType[*meta.NotLeader](err); ok && other.Leader != "" && b.network.Reaches(other.Leader) {
		return other.Leader, nil
	} else if err != nil {
		return "", err
	}
	return b.self.Broker, nil
}
