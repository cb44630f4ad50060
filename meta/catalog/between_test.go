package catalog_test

import (
	"context"

	"github.com/varve-io/varve/meta/kvstore"
)

// between does something once, just before the first transaction: after everything
// that the transaction was computed from has been read.
type between struct {
	kvstore.KV
	do func()
}

func (b *between) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if do := b.do; do != nil {
		b.do = nil
		do()
	}
	return b.KV.Commit(ctx, t)
}
