package api

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// ShardName names a shard of the stream that has a name now.
type ShardName struct {
	Stream meta.StreamName
	Shard  uint32
}

// OpenPassive resolves the name of a shard for an authorized caller, and returns a located reader, which
// the caller closes. See [reader.Service.Passive] for changed.
func (c *Core) OpenPassive(ctx context.Context, n ShardName, incarnation meta.Incarnation, changed chan<- struct{}, ask reader.AskLeader) (*reader.Passive, reader.Head, error) {
	streams := c.Broker.Streams()
	for cached := true; ; cached = false {
		st, err := streams.Get(ctx, n.Stream, incarnation)
		if err != nil {
			return nil, reader.Head{}, err
		}
		var head reader.Head
		if n.Shard < st.Shards {
			shard := c.Broker.Reads().Passive(st.Shard(n.Shard), changed)
			shard.AllowFollower(ask)
			if head, err = shard.Locate(ctx); err == nil {
				return shard, head, nil
			}
			shard.Close()
		}
		if !cached || err != nil && !errors.Is(err, meta.ErrDeleted) {
			return nil, head, cmp.Or(err, meta.Errorf(meta.ErrNotFound, "stream %s has no shard %d", n.Stream, n.Shard))
		}
		streams.Forget(n.Stream) // The stream may have grown, or have been created again.
	}
}
