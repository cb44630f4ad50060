package catalog

import (
	"context"
	"errors"
	"maps"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirRetentions has a key for each stream or namespace whose hibernating shards have yet to be woken
// for a new retention. The transaction that changes the settings writes it.
const dirRetentions = "retentions/"

// Retentions finds the hibernating shards that must be woken to remove records, because these have become too old or
// because the settings have changed.
type Retentions struct{ c *Catalog }

// SameRetention reports whether two settings remove the same records at the same times.
func (c StreamConfig) SameRetention(o StreamConfig) bool {
	return c.RetentionAge == o.RetentionAge && c.RetentionBytes == o.RetentionBytes && c.RetentionRecords == o.RetentionRecords &&
		c.UnlimitedAge == o.UnlimitedAge && c.UnlimitedBytes == o.UnlimitedBytes && c.KafkaRules == o.KafkaRules &&
		c.Compact == o.Compact && c.Table == o.Table && c.CompactionLag == o.CompactionLag && c.DeleteRetention == o.DeleteRetention &&
		(!c.Compact || maps.Equal(c.Properties, o.Properties))
}

// noteRetention returns the operations that record a new retention of a namespace or an escaped stream name.
func noteRetention(scope string, before, after StreamConfig) []kvstore.Op {
	if before.SameRetention(after) {
		return nil
	}
	return []kvstore.Op{{Key: dirRetentions + scope, Value: encodeNumber(uint64(recoveryLevel))}}
}

// noteRetentionOfTables returns the operation that has all tables woken. Those that went into hibernation
// without a maximum compaction lag have no time to wake for it.
func noteRetentionOfTables() kvstore.Op {
	return kvstore.Op{Key: dirRetentions, Value: encodeNumber(uint64(safeDefaultsLevel))}
}

// Apply calls apply for streams whose retention has changed, and forgets each change for
// which that succeeds. A name without a stream stands for a namespace, and the zero name for all tables.
func (x Retentions) Apply(ctx context.Context, apply func(context.Context, meta.StreamName) error) error {
	items, _, failed := readAll(ctx, x.c.kv, dirRetentions)
	for _, kv := range items {
		err := apply(ctx, scopeOf(kv.Key, dirRetentions))
		if err == nil {
			_, err = x.c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(kv.Key, kv.Mod, kv.Value), Then: []kvstore.Op{{Key: kv.Key, Delete: true}}})
		}
		if err != nil {
			failed = err
		}
	}
	return failed
}

// ExpireAt makes [Retentions.Expired] list a hibernating shard from a time on, at the latest. It does
// nothing if the shard is awake or deleted.
func (x Retentions) ExpireAt(ctx context.Context, row ShardRow, at meta.Micros) error {
	_, err := change(ctx, x.c, "schedule the retention of shard "+row.ID.String(), func() (ShardRow, error) {
		if row.State != ShardHibernating || row.NextExpiry != 0 && row.NextExpiry <= at {
			return row, nil
		}
		next := row
		next.NextExpiry = at
		if _, err := x.c.Shards().write(ctx, row, next, false); !errors.Is(err, meta.ErrConflict) {
			return row, err
		}
		current, err := x.c.Shard(ctx, row.ID)
		if err != nil {
			return row, err
		}
		row = current
		return row, errRaced
	})
	if isNotFound(err) {
		return nil
	}
	return err
}

// Expired lists up to limit hibernating shards that have records to remove by now, those that have waited longest first.
// After is "" for the first page, and then the next of the previous call. That is "" once the list has ended.
func (x Retentions) Expired(ctx context.Context, now meta.Micros, after string, limit int) (due []meta.ShardID, next string, _ error) {
	p, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirExpiries, After: after, Limit: limit})
	if err != nil {
		return nil, "", err
	}
	for _, kv := range p.Items {
		at, shard, _ := strings.Cut(strings.TrimPrefix(kv.Key, dirExpiries), "/")
		t, err := meta.ParseHex[uint64](at)
		if err != nil {
			return nil, "", corrupt(kv, err)
		}
		if meta.Micros(t) > now {
			return due, "", nil
		}
		id, err := parseShardKey(shard)
		if err != nil {
			return nil, "", corrupt(kv, err)
		}
		due = append(due, id)
	}
	if limit > 0 && len(due) == limit {
		next = p.Items[limit-1].Key
	}
	return due, next, nil
}
