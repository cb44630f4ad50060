package tableapi

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// A table refuses a record in the wrong shard for its key. A compacted stream that is not marked as a table
// accepts one, so each operation on such a stream first has all shards checked for that.

// checkPlacement fails if a stream that is not marked as a table has a record in the wrong shard.
func (s Tables) checkPlacement(ctx context.Context, by api.Caller, t *api.Target) error {
	if t.Config.Table || t.Shards == 1 {
		return nil
	}
	if by.NoForwarding { // The first broker has checked.
		return nil
	}
	if !s.core.Catalog.Enabled(catalog.FeatureSafeDefaults) { // Some brokers may not know the request.
		return nil
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(listedShards)
	for shard := range t.Shards {
		group.Go(func() error { return s.checkShard(ctx, by.Uncharged(), t, shard) })
	}
	return group.Wait()
}

func (s Tables) checkShard(ctx context.Context, by api.Caller, t *api.Target, shard uint32) error {
	if _, err := t.CheckShard(shard); err != nil {
		return err
	}
	err := s.tables.CheckPlacement(ctx, shardConfig(t, shard))
	_, err = api.OrForward(s.core, by, []KeyResult(nil), err, func(leader Forwarder) ([]KeyResult, error) {
		return leader.ExecuteKeys(ctx, KeysRequest{Table: t.Ref(), CheckShard: &shard})
	})
	return err
}

// executeCheck serves [KeysRequest.CheckShard]. It reveals no key, so a caller that may only write can have it made.
func (s Tables) executeCheck(ctx context.Context, by api.Caller, r KeysRequest) ([]KeyResult, error) {
	by = by.Unthrottled() // The operation that needs the check is charged.
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Describe, r.Table)
	if err != nil {
		return nil, err
	}
	if len(r.Ops) > 0 {
		return nil, meta.Invalidf("the batch has both operations and check_shard: send one of them")
	}
	return onTable(ctx, s, by, n, want, func(t *api.Target) ([]KeyResult, error) {
		return nil, s.checkShard(ctx, by, t, *r.CheckShard)
	})
}

// CheckTable fails if a compacted stream has records that it would ignore as a table.
func (s Service) CheckTable(ctx context.Context, by api.Caller, row catalog.StreamRow) error {
	tables := Tables(s)
	_, err := onTable(ctx, tables, by, row.Name, row.Incarnation, func(t *api.Target) (struct{}, error) {
		return struct{}{}, tables.checkPlacement(ctx, by.WithForwarding(), t)
	})
	return err
}
