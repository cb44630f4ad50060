package catalog

import (
	"context"
	"iter"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Holders lists the brokers that some shard's row names as a member, by id,
// registered or not.
func (x Shards) Holders(ctx context.Context) ([]meta.BrokerID, error) {
	var all []meta.BrokerID
	r := kvstore.RangeRequest{Prefix: dirByBroker, Limit: 1}
	for {
		p, err := x.c.kv.Range(ctx, r)
		if err != nil || len(p.Items) == 0 {
			return all, err
		}
		id, _, _ := strings.Cut(p.Items[0].Key[len(dirByBroker):], "/")
		all = append(all, meta.BrokerID(id))
		r.After = byBrokerDir(meta.BrokerID(id)) + "\x7f" // behind all of this broker's keys
	}
}

// Held lists the rows that name a broker as a member, in key order, from the first
// one after `after` (nil: from the start), at most limit. Every page shows the
// present; more says that there is another.
func (x Shards) Held(ctx context.Context, b meta.BrokerID, after *meta.ShardID, limit int) (rows []ShardRow, more bool, err error) {
	r := kvstore.RangeRequest{Prefix: byBrokerDir(b), Limit: limit}
	if after != nil {
		r.After = byBrokerKey(b, *after)
	}
	p, err := x.c.kv.Range(ctx, r)
	if err != nil {
		return nil, false, err
	}
	rows, err = decodeShards(p.Items)
	return rows, p.More, err
}

// EachHeld goes through all rows that name a broker as a member, a page at a time.
func (x Shards) EachHeld(ctx context.Context, b meta.BrokerID) iter.Seq2[ShardRow, error] {
	return func(yield func(ShardRow, error) bool) {
		var last *meta.ShardID
		for more := true; more; {
			rows, next, err := x.Held(ctx, b, last, 1000)
			if err != nil {
				yield(ShardRow{}, err)
				return
			}
			for i := range rows {
				if last = &rows[i].ID; !yield(rows[i], nil) {
					return
				}
			}
			more = next
		}
	}
}
