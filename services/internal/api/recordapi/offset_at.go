package recordapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// OffsetAt returns the first offset of a shard whose append time is not before a time, or its tail. It authorizes
// nothing, and renews no TTL.
func (s Service) OffsetAt(ctx context.Context, id meta.ShardID, at time.Time) (meta.Offset, error) {
	shard := api.ShardRef{Stream: api.StreamRef{Name: id.Stream.String(), Incarnation: &id.Incarnation}, Shard: id.Shard}
	page, err := Records(s).Read(ctx, s.core.BrokerCaller().AsLookup(), ReadRequest{
		ShardRef: shard, Start: Start{Origin: FromTime, Time: at}, MaxRecords: new(uint64(0)), StopAtTransaction: true,
	})
	if err != nil {
		return 0, err
	}
	return page.Offset, nil
}
