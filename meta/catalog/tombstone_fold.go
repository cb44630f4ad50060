package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Old tombstones are folded into files in the bucket, and their rows are then removed. An absent row therefore does
// not prove that a name was never used. The folded floor is above every removed row, and takes their place in a creation.
const (
	keyFoldedFloor = dirRecovery + "folded-floor"
	keyFoldedFile  = dirRecovery + "folded-file"
	keyLastFold    = "last-fold"
)

// FoldStart says when a fold began.
type FoldStart struct {
	Time     meta.Micros   `json:"time"`
	Revision meta.Revision `json:"revision"`
}

// LastFold returns the last argument of [Tombstones.BeginFold].
func (x Tombstones) LastFold(ctx context.Context) (FoldStart, error) {
	last, _, err := getRow[FoldStart](ctx, x.c, keyLastFold)
	return last, err
}

// BeginFold records the start of a fold.
func (x Tombstones) BeginFold(ctx context.Context, now FoldStart) error {
	return x.c.write(ctx, putRow(keyLastFold, now))
}

// Folded describes the folded tombstones. It is zero if there are none.
type Folded struct {
	File  string           // The newest file. Its name sorts after those of all others.
	Floor meta.Incarnation // No incarnation is handed out below it.
}

// Folded returns the highest values that [Tombstones.RaiseFolded] was given.
func (x Tombstones) Folded(ctx context.Context) (Folded, error) {
	f, _, err := x.folded(ctx)
	return f, err
}

func (x Tombstones) folded(ctx context.Context) (Folded, []kvstore.Compare, error) {
	file, sameFile, err := getRow[string](ctx, x.c, keyFoldedFile)
	if err != nil {
		return Folded{}, nil, err
	}
	floor, sameFloor, err := x.foldedFloor(ctx)
	return Folded{file, floor}, append(sameFile, sameFloor...), err
}

func (x Tombstones) foldedFloor(ctx context.Context) (meta.Incarnation, []kvstore.Compare, error) {
	return getRow[meta.Incarnation](ctx, x.c, keyFoldedFloor)
}

// RaiseFolded raises the result of [Tombstones.Folded].
func (x Tombstones) RaiseFolded(ctx context.Context, f Folded) error {
	return x.c.apply(ctx, "record folded tombstones", func() (kvstore.Transaction, error) {
		was, same, err := x.folded(ctx)
		return kvstore.Transaction{If: same, Then: f.above(was)}, err
	})
}

// above returns the writes of the fields that are higher than they were.
func (f Folded) above(was Folded) (ops []kvstore.Op) {
	if f.File > was.File {
		ops = append(ops, putRow(keyFoldedFile, f.File))
	}
	if f.Floor > was.Floor {
		ops = append(ops, putRow(keyFoldedFloor, f.Floor))
	}
	return ops
}

// Foldable returns the rows of a page whose names have no purge in any stage and no left-out stream.
func (x Tombstones) Foldable(ctx context.Context, page []TombstoneRow) ([]TombstoneRow, error) {
	if len(page) == 0 {
		return nil, nil
	}
	first, end, free := page[0].Stream.Escaped(), "", map[meta.StreamName]bool{}
	for _, row := range page {
		free[row.Stream], end = true, max(end, row.Stream.Escaped()+"0") // '0' follows '/'.
	}
	for _, dir := range []string{dirPurges, dirPurgeChecks, dirPackPurges, dirPurged, dirReserved, dirDiscarded} {
		for after, more := first[:len(first)-1], true; more && after < end; {
			var items []kvstore.KeyValue
			var err error
			if items, more, err = x.c.list(ctx, dir, "", after, 0); err != nil {
				return nil, err
			}
			for _, kv := range items {
				delete(free, scopeOf(kv.Key, dir))
				after = kv.Key[len(dir):]
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(page), func(row TombstoneRow) bool { return !free[row.Stream] }), nil
}

// Drop removes [Tombstones.Foldable] rows that a file holds, and returns how many. It leaves a row that has changed
// or has got a purge meanwhile, and may then leave others too. Only a restore adds left-out streams.
func (x Tombstones) Drop(ctx context.Context, file string, rows []TombstoneRow) (dropped int, _ error) {
	f := Folded{File: file}
	for _, row := range rows {
		f.Floor = max(f.Floor, row.Through+1)
	}
	if err := x.RaiseFolded(ctx, f); err != nil {
		return 0, err
	}
	for some := range slices.Chunk(rows, kvstore.MaxOps/32) { // With pages, each comparison of a prefix becomes several.
		var t kvstore.Transaction
		for _, row := range some {
			key, name := tombstoneKey(row.Stream), row.Stream.Escaped()
			t.If = append(append(t.If, kvstore.Unchanged(key, row.Revision, encodeTombstone(row.Tombstone))...), kvstore.Unchanged(dirPurged+name, 0, nil)...)
			t.If = append(t.If, withoutPurges(name)...)
			t.Then = append(t.Then, kvstore.Op{Key: key, Delete: true})
		}
		// The journal keeps the tombstone until its next checkpoint, as it does the deleted stream's row.
		if r, err := x.c.commit(ctx, t); err != nil {
			return dropped, err
		} else if r.Applied {
			dropped += len(some)
		}
	}
	return dropped, nil
}

// withoutPurges returns the condition that an escaped name has no purge, check or note.
func withoutPurges(name string) (none []kvstore.Compare) {
	for _, dir := range []string{dirPurges, dirPurgeChecks, dirPackPurges} {
		none = append(none, kvstore.Compare{Kind: kvstore.CompareEmpty, Key: dir + name + "/"})
	}
	return none
}
