package catalog

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Tombstones records up to which incarnation each name is deleted. A tombstone only goes up, until it is folded into
// a file in the bucket.
type Tombstones struct{ c *Catalog }

// Get reads a name's tombstone; Through is 0 when nothing was ever deleted, or when it has been folded.
func (x Tombstones) Get(ctx context.Context, n meta.StreamName) (meta.Tombstone, error) {
	t, _, _, err := x.GetWithRevisions(ctx, n)
	return t, err
}

// GetWithRevisions is [Tombstones.Get]. It also returns the revision that wrote the tombstone, and that of the read.
func (x Tombstones) GetWithRevisions(ctx context.Context, n meta.StreamName) (t meta.Tombstone, written, read meta.Revision, err error) {
	if err := n.Validate(); err != nil {
		return meta.Tombstone{}, 0, 0, err
	}
	return x.read(ctx, n)
}

// read reads a name's tombstone; without one, Through and the revision it
// stands at are 0.
func (x Tombstones) read(ctx context.Context, n meta.StreamName) (t meta.Tombstone, mod, now meta.Revision, err error) {
	kv, found, now, err := x.c.kv.Get(ctx, tombstoneKey(n))
	if err != nil || !found {
		return meta.Tombstone{Stream: n}, 0, now, err
	}
	t, err = decodeTombstone(kv)
	return t, kv.Mod, now, err
}

// List returns the tombstones of a namespace's names that begin with a prefix and follow the name after, at most
// limit (0 means 1,000). Next is the cursor of the following page.
func (x Tombstones) List(ctx context.Context, namespace, prefix, after string, limit int) (rows []meta.Tombstone, next string, err error) {
	if err := meta.ValidateNamespace(namespace); err != nil {
		return nil, "", err
	}
	items, more, err := x.c.list(ctx, dirTombstones+namespace+"/", escape(prefix), escape(after), limit)
	if err != nil {
		return nil, "", err
	}
	for _, kv := range items {
		t, err := decodeTombstone(kv)
		if err != nil {
			return nil, "", err
		}
		rows = append(rows, t)
	}
	if more {
		next = rows[len(rows)-1].Stream.Name
	}
	return rows, next, nil
}

// TombstoneRow is a tombstone as it is stored.
type TombstoneRow struct {
	meta.Tombstone
	Revision meta.Revision // Of the last write.
}

// ListAll lists up to limit tombstones of all namespaces, after a name, which may be zero.
func (x Tombstones) ListAll(ctx context.Context, after meta.StreamName, limit int) (rows []TombstoneRow, more bool, err error) {
	from := ""
	if after != (meta.StreamName{}) {
		from = after.Escaped()
	}
	items, more, err := x.c.list(ctx, dirTombstones, "", from, limit)
	for i := 0; i < len(items) && err == nil; i++ {
		rows = append(rows, TombstoneRow{Revision: items[i].Mod})
		rows[i].Tombstone, err = decodeTombstone(items[i])
	}
	return rows, more, err
}

// Each goes through all tombstones as of a revision, as [Streams.Each] does through the streams.
func (x Tombstones) Each(ctx context.Context, at meta.Revision) iter.Seq2[meta.Tombstone, error] {
	return eachDecoded(ctx, x.c.kv, dirTombstones, at, decodeTombstone)
}

// Find returns the tombstones that the catalog has of the given names.
func (x Tombstones) Find(ctx context.Context, names []meta.StreamName) ([]meta.Tombstone, error) {
	return lookUp(ctx, x.c.kv, dirTombstones, names, tombstoneKey, decodeTombstone)
}

// Raise makes a tombstone reach at least as far as t. Lower changes
// nothing; one that would cover the stream that has the name is a meta.ErrExists.
func (x Tombstones) Raise(ctx context.Context, t meta.Tombstone) error {
	_, err := change(ctx, x.c, "raise the tombstone of "+t.Stream.String(), func() (struct{}, error) {
		old, mod, _, err := x.read(ctx, t.Stream)
		if err != nil || old.Through >= t.Through {
			return struct{}{}, err
		}
		now, err := x.c.Stream(ctx, t.Stream)
		switch {
		case err != nil && !isNotFound(err):
			return struct{}{}, err
		case err == nil && t.Covers(now.Incarnation):
			return struct{}{}, meta.Errorf(meta.ErrExists, "stream %s, incarnation %s, still exists: delete it instead", t.Stream, meta.Hex(now.Incarnation))
		}
		r, err := x.c.commit(ctx, kvstore.Transaction{
			If: append(
				kvstore.Unchanged(tombstoneKey(t.Stream), mod, encodeTombstone(old)),
				kvstore.Unchanged(streamKey(t.Stream), now.Revision, EncodeStream(now))...),
			Then: []kvstore.Op{{Key: tombstoneKey(t.Stream), Value: encodeTombstone(t)}},
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return struct{}{}, err
	})
	return err
}
