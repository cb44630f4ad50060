package catalog

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
)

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
