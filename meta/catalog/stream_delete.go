package catalog

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

// Deleted says what a delete took away.
type Deleted struct {
	Stream    StreamRow
	Tombstone meta.Tombstone // as it stands afterwards
	Shards    []ShardRow     // the rows that went, with the members that hold data
}

// Delete removes a stream, all its shards' rows and their by-broker copies, and
// raises the tombstone, in one transaction. incarnation is the one the caller
// means; 0 means whichever has the name. Errors: meta.ErrNotFound;
// meta.ErrDeleted (a NotFound too) when that incarnation is gone already.
func (x Streams) Delete(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation) (Deleted, error) {
	return x.delete(ctx, n, incarnation, func(*Deleted, meta.Micros) error { return nil })
}

// deleteCheck may refuse a delete. It is given the rows and the deadline, 0 for none, that the
// transaction compares.
type deleteCheck func(d *Deleted, deadline meta.Micros) error

func (x Streams) delete(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation, check deleteCheck) (Deleted, error) {
	var mine *Deleted // an attempt whose outcome is unknown
	attempts := 0
	return change(ctx, x.c, "delete stream "+n.String(), func() (Deleted, error) {
		ctx := readscope.New(ctx)
		row, err := x.c.Stream(ctx, n)
		if mine != nil {
			switch {
			case isNotFound(err), err == nil && row.Incarnation > mine.Stream.Incarnation:
				return *mine, nil // gone: by us, or by another who wanted the same
			}
		}
		if err != nil {
			return Deleted{}, x.ExplainAbsent(ctx, n, incarnation, err)
		}
		if incarnation != 0 && row.Incarnation != incarnation {
			gone := meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d is gone; the name now belongs to incarnation %d", n, incarnation, row.Incarnation)
			return Deleted{}, meta.Errorf(meta.ErrNotFound, "%w", gone)
		}
		incarnation = row.Incarnation // a retry never reaches a later creation
		attempts++
		d, err := x.deleteOnce(ctx, row, check, attempts <= releaseAttempts)
		if isUnknown(err) {
			mine = &d
		}
		return d, err
	})
}

// releaseAttempts is how often a delete tries to lower the counts of a quota. A conflict on those must not make it fail.
const releaseAttempts = 3

// deleteOnce tries the transaction once.
func (x Streams) deleteOnce(ctx context.Context, row StreamRow, check deleteCheck, release bool) (Deleted, error) {
	d, t, err := x.prepareDelete(ctx, row, check)
	if err != nil {
		return Deleted{}, err
	}
	purges, err := x.c.Feeds().keepPurgesFor(ctx, row, StreamRow{})
	if err != nil {
		return Deleted{}, err
	}
	t.If = append(t.If, purges.If...)
	t.Then = append(t.Then, purges.Then...)
	if release {
		counts, err := x.c.rowCounts().release(ctx, row)
		if err != nil {
			return Deleted{}, err
		}
		t.If = append(t.If, counts.If...)
		t.Then = append(t.Then, counts.Then...)
	}
	if len(t.Then) >= kvstore.MaxOps { // The journal adds one.
		t.Then = deleteByPrefix(t.Then, row)
	}
	r, err := x.c.commitJournaled(ctx, t)
	if err == nil && !r.Applied {
		err = errRaced
	}
	return d, err
}

// prepareDelete returns the transaction, whose first operation removes the stream's row. It compares every
// shard row it removes, so that a grant under way cannot leave a member's by-broker copy behind.
func (x Streams) prepareDelete(ctx context.Context, row StreamRow, check deleteCheck) (Deleted, kvstore.Transaction, error) {
	stone, stoneAt, _, err := x.c.Tombstones().read(ctx, row.Name)
	if err != nil {
		return Deleted{}, kvstore.Transaction{}, err
	}
	page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: incarnationDir(row)})
	if err != nil {
		return Deleted{}, kvstore.Transaction{}, err
	}
	d := Deleted{Stream: row, Tombstone: meta.Tombstone{Stream: row.Name, Through: max(stone.Through, row.Incarnation)}}
	guards := append(
		kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row)),
		kvstore.Unchanged(tombstoneKey(row.Name), stoneAt, encodeTombstone(stone))...)
	ops := []kvstore.Op{
		{Key: streamKey(row.Name), Delete: true},
		{Key: tombstoneKey(row.Name), Value: encodeTombstone(d.Tombstone)},
		{Key: purgeKey(row.Name, row.Incarnation), Value: encodeNumber(uint64(Level))},
		{Key: queueStreamKey(row.Name), Delete: true},
	}
	if row.Config.IsFeed() {
		ops = append(ops, kvstore.Op{Key: feedKey(row), Delete: true})
	}
	if row.isUndeletedCopy() {
		ops = append(ops, kvstore.Op{Key: undeletedKey(row), Delete: true})
	}
	if !row.Config.Migration.IsZero() {
		ops = append(ops, kvstore.Op{Key: migrationKey(row), Delete: true})
		ops = append(ops, x.c.Migrations().noteDeleted(row)...)
	}
	for _, kv := range page.Items {
		s, err := decodeShard(kv)
		if err != nil {
			return Deleted{}, kvstore.Transaction{}, err
		}
		d.Shards = append(d.Shards, s)
		guards = append(guards, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value)...)
		ops = append(ops, rewrite(&s, nil, x.c.opt.Twins.DropSilently)...)
	}
	var deadline Deadline
	if row.Config.Expires() {
		var same []kvstore.Compare
		if deadline, same, err = x.c.Deadlines().read(ctx, row); err == nil {
			guards, ops = append(guards, same...), append(ops, deadline.remove()...)
			ops = append(ops, kvstore.Op{Key: expiryHoldKey(row.Shard(0)), Delete: true})
		} else if !isNotFound(err) { // If the stream is gone, the comparison of its row fails.
			return Deleted{}, kvstore.Transaction{}, err
		}
	}
	if err := check(&d, deadline.At); err != nil {
		return Deleted{}, kvstore.Transaction{}, err
	}
	return d, kvstore.Transaction{If: guards, Then: ops}, nil
}

// deleteByPrefix shortens the operations that delete a large stream. Those in the stream's folders
// under shards/, cuts/ and each by-broker/ID/ become one operation for each folder.
func deleteByPrefix(ops []kvstore.Op, row StreamRow) (short []kvstore.Op) {
	own := strings.TrimPrefix(incarnationDir(row), dirShards)
	seen := map[string]bool{}
	for _, op := range ops {
		folder, _ := path.Split(op.Key)
		switch {
		case !strings.HasSuffix(folder, "/"+own), strings.HasPrefix(folder, dirExpiries):
			short = append(short, op)
		case !seen[folder]:
			seen[folder] = true
			short = append(short, kvstore.Op{Key: folder, Delete: true, Prefix: true})
		}
	}
	return short
}

// postponeCuts takes the delete of a replaced stream's timelines out of its operations, if the transaction could otherwise
// be too large with some more. In a paged folder, the delete of a prefix takes one operation for each row.
func postponeCuts(ops []kvstore.Op, replaced StreamRow, more int) []kvstore.Op {
	const others = 64
	if len(ops)+2*int(replaced.Shards)+more+others <= kvstore.MaxOps {
		return ops
	}
	return slices.DeleteFunc(ops, func(op kvstore.Op) bool { return strings.HasPrefix(op.Key, dirCuts) })
}

// deletePostponedCuts follows postponeCuts. Nothing reads the rows of a deleted incarnation, so a failure costs only their space.
func (x Streams) deletePostponedCuts(ctx context.Context, n meta.StreamName, replaced meta.Incarnation) {
	prefix := dirCuts + n.Escaped() + "/" + meta.Hex(replaced) + "/"
	if page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: prefix, Limit: 1}); err == nil && len(page.Items) > 0 {
		_, _ = x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: prefix, Delete: true, Prefix: true}}})
	}
}
