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

const servedPage = 1000

// EachServed yields the row of every shard that has replicas, once. Each page is read at the present.
//
// The index by broker has such a row several times, and the list of all shards also has the hibernating
// ones. It reads the list for as long as that is cheaper, and the index from there on.
func (x Shards) EachServed(ctx context.Context) iter.Seq2[ShardRow, error] {
	return func(yield func(ShardRow, error) bool) {
		var after *meta.ShardID
		for saved := 0; saved >= 0; {
			rows, _, more, err := x.List(ctx, after, 0, servedPage)
			if err != nil {
				yield(ShardRow{}, err)
				return
			}
			for i, row := range rows {
				after, saved = &rows[i].ID, saved+len(row.Members)-1
				if row.State == ShardServed && !yield(row, nil) {
					return
				}
			}
			if !more {
				return
			}
		}
		if err := x.indexedAfter(ctx, after, yield); err != nil {
			yield(ShardRow{}, err)
		}
	}
}

// indexedAfter yields each row of the index under its first member.
func (x Shards) indexedAfter(ctx context.Context, after *meta.ShardID, yield func(ShardRow, error) bool) error {
	holders, err := x.Holders(ctx)
	for _, holder := range holders {
		for last, more := after, true; more && err == nil; {
			var rows []ShardRow
			rows, more, err = x.Held(ctx, holder, last, servedPage)
			for i, row := range rows {
				if last = &rows[i].ID; row.Members[0].Broker == holder && !yield(row, nil) {
					return nil
				}
			}
		}
	}
	return err
}
