package catalog

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// purgePageTimeout bounds the read of one page. The caller needs no deadline for a list of any length.
const purgePageTimeout = time.Minute

// Pages yields the open purges of the names with an escaped prefix, in key order. Each page is read at the
// newest revision. A pair with an error is the last.
func (x Purges) Pages(ctx context.Context, prefix string) iter.Seq2[[]PurgeRow, error] {
	return x.pages(ctx, dirPurges, prefix)
}

// CheckPages is [Purges.Pages] for all finished purges that are still to be checked.
func (x Purges) CheckPages(ctx context.Context) iter.Seq2[[]PurgeRow, error] {
	return x.pages(ctx, dirPurgeChecks, "")
}

func (x Purges) pages(ctx context.Context, dir, prefix string) iter.Seq2[[]PurgeRow, error] {
	return func(yield func([]PurgeRow, error) bool) {
		for after := ""; ; {
			reading, cancel := context.WithTimeout(ctx, purgePageTimeout)
			items, more, err := x.c.list(reading, dir, prefix, after, kvstore.MaxPage/2)
			cancel()
			rows := make([]PurgeRow, len(items))
			for i := 0; i < len(items) && err == nil; i++ {
				rows[i], err = decodePurge(dir, items[i])
				after = items[i].Key[len(dir):]
			}
			if err == nil && len(rows) == 0 || !yield(rows, err) || err != nil || !more {
				return
			}
		}
	}
}

// FinishAll is [Purges.Finish] for many rows. If the catalog has a [PackRoot], the same transaction
// writes the notes that are absent. It sets Whole in none of them.
func (x Purges) FinishAll(ctx context.Context, rows []PurgeRow) error {
	root, err := x.c.Packs().Root(ctx)
	if err != nil {
		return err
	}
	note := encodePackPurge(PackPurge{Since: meta.MicrosOf(x.c.opt.Now())})
	return x.remove(ctx, dirPurges, rows, func(t *kvstore.Transaction, row PurgeRow, found map[string]kvstore.KeyValue) {
		t.Then = append(t.Then, kvstore.Op{Key: purgeCheckKey(row.Purge), Value: openPurge(row.Purge).Value})
		if key := packPurgeKey(row.Purge); !root.IsZero() {
			t.If = append(t.If, kvstore.Compare{Kind: kvstore.CompareMod, Key: key, Revision: found[key].Mod})
			if found[key].Mod == 0 {
				t.Then = append(t.Then, kvstore.Op{Key: key, Value: note})
			}
		}
	})
}

// EndChecks removes checks, except those that were changed since they were read.
func (x Purges) EndChecks(ctx context.Context, checks []PurgeRow) error {
	return x.remove(ctx, dirPurgeChecks, checks, func(*kvstore.Transaction, PurgeRow, map[string]kvstore.KeyValue) {})
}

// remove deletes the rows that have not changed. Also adds to the transaction, given what the last attempt has found.
func (x Purges) remove(ctx context.Context, dir string, rows []PurgeRow, also func(*kvstore.Transaction, PurgeRow, map[string]kvstore.KeyValue)) error {
	keyOf := func(row PurgeRow) string { return dir + row.Stream.Escaped() + "/" + meta.Hex(row.Incarnation) }
	for some := range slices.Chunk(slices.Clone(rows), kvstore.MaxOps/8) {
		var found map[string]kvstore.KeyValue
		if _, err := change(ctx, x.c, "finish purges", func() (kvstore.Result, error) {
			var t kvstore.Transaction
			for _, row := range some {
				t.If = append(t.If, kvstore.Compare{Kind: kvstore.CompareMod, Key: keyOf(row), Revision: row.Revision})
				t.Then = append(t.Then, kvstore.Op{Key: keyOf(row), Delete: true})
				also(&t, row, found)
			}
			r, err := x.c.commit(ctx, t)
			if err != nil || r.Applied {
				return r, err
			}
			found = r.Found
			some = slices.DeleteFunc(some, func(row PurgeRow) bool { return found[keyOf(row)].Mod != row.Revision })
			if len(some) > 0 {
				err = errRaced
			}
			return r, err
		}); err != nil {
			return err
		}
	}
	return nil
}
