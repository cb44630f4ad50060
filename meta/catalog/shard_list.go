package catalog

import (
	"context"
	"errors"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

// Shard reads a shard's row; meta.ErrNotFound, or meta.ErrDeleted (a NotFound
// too) when a tombstone covers its incarnation. See also [Streams.ExplainAbsent].
func (c *Catalog) Shard(ctx context.Context, id meta.ShardID) (ShardRow, error) {
	kv, found, _, err := c.kv.Get(ctx, shardKey(id))
	if err != nil {
		return ShardRow{}, err
	}
	if found {
		return decodeShard(kv)
	}
	t, _, _, err := c.Tombstones().read(ctx, id.Stream)
	if err != nil {
		return ShardRow{}, err
	}
	if t.Covers(id.Incarnation) {
		gone := meta.Errorf(meta.ErrDeleted, "stream %s, incarnation %s, was deleted", id.Stream, meta.Hex(id.Incarnation))
		return ShardRow{}, meta.Errorf(meta.ErrNotFound, "%w", gone)
	}
	return ShardRow{}, c.Shards().explainAbsent(ctx, id)
}

func (x Shards) explainAbsent(ctx context.Context, id meta.ShardID) error {
	absent := meta.Errorf(meta.ErrNotFound, "shard %s does not exist", id)
	explained := x.c.Streams().ExplainAbsent(ctx, id.Stream, id.Incarnation, absent)
	if !errors.Is(explained, meta.ErrDeleted) {
		return explained
	}
	switch row, err := x.c.Stream(ctx, id.Stream); {
	case err == nil && row.Incarnation == id.Incarnation: // The stream has fewer shards.
		return absent
	case err != nil && !isNotFound(err):
		return err
	}
	return explained
}

// Recent is [Catalog.Shard], except that it returns a [Recent] row if that is good enough.
func (x Shards) Recent(ctx context.Context, id meta.ShardID, enough func(ShardRow) bool) (ShardRow, error) {
	ctx = readscope.New(ctx)
	row, err := x.c.Shard(Recent(ctx), id)
	if err == nil && enough(row) || !readscope.Of(ctx).Stale() {
		return row, err
	}
	return x.c.Shard(ctx, id)
}

// Of reads the rows of all shards of one creation of a stream.
func (x Shards) Of(ctx context.Context, s StreamRow) ([]ShardRow, error) {
	p, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: incarnationDir(s)})
	if err != nil {
		return nil, err
	}
	return decodeShards(p.Items)
}

func decodeShards(items []kvstore.KeyValue) ([]ShardRow, error) {
	rows := make([]ShardRow, 0, len(items))
	for _, kv := range items {
		s, err := decodeShard(kv)
		if err != nil {
			return nil, err
		}
		rows = append(rows, s)
	}
	return rows, nil
}

// List lists the rows of every shard, in key order, for the controller.
// after is the last shard of the page before (nil for the first); at is its
// revision, 0 for the present: pages of one listing show one moment.
func (x Shards) List(ctx context.Context, after *meta.ShardID, at meta.Revision, limit int) (rows []ShardRow, seen meta.Revision, more bool, err error) {
	r := kvstore.RangeRequest{Prefix: dirShards, Limit: limit, Revision: at}
	if after != nil {
		r.After = shardKey(*after)
	}
	p, err := x.c.kv.Range(ctx, r)
	if err != nil {
		return nil, 0, false, err
	}
	rows, err = decodeShards(p.Items)
	return rows, p.Revision, p.More, err
}

// Find returns the rows that the catalog has of the given shards.
func (x Shards) Find(ctx context.Context, ids []meta.ShardID) ([]ShardRow, error) {
	return lookUp(ctx, x.c.kv, dirShards, ids, shardKey, decodeShard)
}

// Flat yields the shards of the streams of [Streams.Flat].
func (x Shards) Flat(ctx context.Context, namespace string) iter.Seq2[ShardRow, error] {
	return flat(ctx, x.c.kv, dirShards+namespace+"/", decodeShard)
}
