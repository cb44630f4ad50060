package catalog

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// purgePageTimeout bounds the read of one page. The caller needs no deadline for a list of any length.
const purgePageTimeout = time.Minute

// PurgePages yields the open purges of the names with an escaped prefix, in key order. Each page is read at the
// newest revision. A pair with an error is the last.
func (c *Catalog) PurgePages(ctx context.Context, prefix string) iter.Seq2[[]PurgeRow, error] {
	return c.purgePages(ctx, dirPurges, prefix)
}

// CheckPages is [Catalog.PurgePages] for all finished purges that are still to be checked.
func (c *Catalog) CheckPages(ctx context.Context) iter.Seq2[[]PurgeRow, error] {
	return c.purgePages(ctx, dirPurgeChecks, "")
}

func (c *Catalog) purgePages(ctx context.Context, dir, prefix string) iter.Seq2[[]PurgeRow, error] {
	return func(yield func([]PurgeRow, error) bool) {
		for after := ""; ; {
			reading, cancel := context.WithTimeout(ctx, purgePageTimeout)
			items, more, err := c.list(reading, dir, prefix, after, MaxPage/2)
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

// FinishPurges is [Catalog.FinishPurge] for many rows. If the catalog has a [PackRoot], the same transaction
// writes the notes that are absent. It sets Whole in none of them.
func (c *Catalog) FinishPurges(ctx context.Context, rows []PurgeRow) error {
	root, err := c.PackRoot(ctx)
	if err != nil {
		return err
	}
	note := encodePackPurge(PackPurge{Since: meta.MicrosOf(c.opt.Now())})
	return c.removePurges(ctx, dirPurges, rows, func(t *Transaction, row PurgeRow, found map[string]KeyValue) {
		t.Then = append(t.Then, Op{Key: purgeCheckKey(row.Purge), Value: openPurge(row.Purge).Value})
		if key := packPurgeKey(row.Purge); !root.IsZero() {
			t.If = append(t.If, Compare{Kind: CompareMod, Key: key, Revision: found[key].Mod})
			if found[key].Mod == 0 {
				t.Then = append(t.Then, Op{Key: key, Value: note})
			}
		}
	})
}

// EndPurgeChecks is [Catalog.EndPurgeCheck] for many rows.
func (c *Catalog) EndPurgeChecks(ctx context.Context, checks []PurgeRow) error {
	return c.removePurges(ctx, dirPurgeChecks, checks, func(*Transaction, PurgeRow, map[string]KeyValue) {})
}

// removePurges deletes the rows that have not changed. Also adds to the transaction, given what the last attempt has found.
func (c *Catalog) removePurges(ctx context.Context, dir string, rows []PurgeRow, also func(*Transaction, PurgeRow, map[string]KeyValue)) error {
	keyOf := func(row PurgeRow) string { return dir + row.Stream.Escaped() + "/" + meta.Hex(row.Incarnation) }
	for some := range slices.Chunk(slices.Clone(rows), MaxOps/8) {
		var found map[string]KeyValue
		if _, err := change(ctx, c, "finish purges", func() (Result, error) {
			var t Transaction
			for _, row := range some {
				t.If = append(t.If, Compare{Kind: CompareMod, Key: keyOf(row), Revision: row.Revision})
				t.Then = append(t.Then, Op{Key: keyOf(row), Delete: true})
				also(&t, row, found)
			}
			r, err := c.commit(ctx, t)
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
