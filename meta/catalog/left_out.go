package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Both folders hold NS/NAME/INCARNATION.
const (
	dirLeftOut   = dirRecovery + "left-out/"
	dirReserved  = dirLeftOut + "reserved/"
	dirDiscarded = dirLeftOut + "discarded/"
)

// LeftOutStreams has the streams that a restore did not take into the catalog, until an operator adopts or deletes them.
type LeftOutStreams struct{ c *Catalog }

// LeftOut is a stream that is in the bucket, and that a restore did not take into the catalog.
type LeftOut struct {
	Name        meta.StreamName  `json:"name"`
	Incarnation meta.Incarnation `json:"incarnation"`
	// Discarded says that the operator has given the stream up. Its name is free, and it is deleted after
	// [Restore.Inherit]. Otherwise no stream of its name can be created.
	Discarded bool `json:"discarded,omitempty"`
	// Row is its encoded [StreamRow], or nil if only its archive has that.
	Row []byte `json:"stream,omitempty"`
	// Unproven says that its settings may not be the newest.
	Unproven bool  `json:"unproven,omitempty"`
	Bases    Bases `json:"bases"`
	// Timelines are those of its shards, from format level 4 on.
	Timelines map[uint32]meta.Timeline `json:"timelines,omitempty"`
}

func (l *LeftOut) key() string {
	dir := dirReserved
	if l.Discarded {
		dir = dirDiscarded
	}
	return dir + l.Name.Escaped() + "/" + meta.Hex(l.Incarnation)
}

func decodeLeftOut(kv kvstore.KeyValue) (LeftOut, error) {
	l, err := decodeRow[LeftOut](kv)
	if err == nil && l.key() != kv.Key {
		err = misplaced(kv, "stream "+l.Name.String())
	}
	return l, err
}

// List lists the left-out streams. The discarded ones come first.
func (x LeftOutStreams) List(ctx context.Context) ([]LeftOut, error) {
	return listRows(ctx, x.c, dirLeftOut, decodeLeftOut)
}

// WithPrefix is [LeftOutStreams.List] for the names that begin with a prefix. A restore may have left out millions of others.
func (x LeftOutStreams) WithPrefix(ctx context.Context, prefix meta.StreamName) ([]LeftOut, error) {
	first, _, err := x.c.list(ctx, dirLeftOut, "", "", 1) // Most clusters have none, and need only this read.
	if len(first) == 0 {
		return nil, err
	}
	discarded, err := listRows(ctx, x.c, dirDiscarded+prefix.Escaped(), decodeLeftOut)
	if err != nil {
		return nil, err
	}
	reserved, err := listRows(ctx, x.c, dirReserved+prefix.Escaped(), decodeLeftOut)
	return append(discarded, reserved...), err
}

// Page is [LeftOutStreams.List] for one page. Next is the cursor of the following page, and "" at the end.
func (x LeftOutStreams) Page(ctx context.Context, after string, limit int) (rows []LeftOut, next string, err error) {
	items, more, err := x.c.list(ctx, dirLeftOut, "", after, limit)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&rows, items[i], decodeLeftOut)
	}
	if more {
		next = items[len(items)-1].Key[len(dirLeftOut):]
	}
	return rows, next, err
}

// Any reports whether there are reserved and discarded streams.
func (x LeftOutStreams) Any(ctx context.Context) (reserved, discarded bool, err error) {
	first, _, err := x.c.list(ctx, dirReserved, "", "", 1)
	if err != nil {
		return false, false, err
	}
	second, _, err := x.c.list(ctx, dirDiscarded, "", "", 1)
	return len(first) > 0, len(second) > 0, err
}

// Import writes the streams that a restore leaves out. They replace those of an earlier attempt.
func (x LeftOutStreams) Import(ctx context.Context, streams []LeftOut) error {
	earlier, _, err := readAll(ctx, x.c.kv, dirLeftOut)
	for i := 0; i < len(earlier) && err == nil; i++ {
		err = x.c.write(ctx, kvstore.Op{Key: earlier[i].Key, Delete: true})
	}
	if err != nil {
		return err
	}
	return x.Add(ctx, streams)
}

// Add adds to the streams of [LeftOutStreams.Import].
func (x LeftOutStreams) Add(ctx context.Context, streams []LeftOut) error {
	groups := make([]importGroup, len(streams))
	for i, l := range streams {
		if len(encode(l)) > MaxRow/2 { // The bases still say where each shard continues.
			l.Timelines = nil
		}
		groups[i].ops = []kvstore.Op{putRow(l.key(), l)}
	}
	return x.c.Restore().importAll(ctx, groups)
}

// refuseReserved fails if a name belongs to a left-out stream. Only a restore reserves names.
func (x LeftOutStreams) refuseReserved(ctx context.Context, cluster Cluster, n meta.StreamName) error {
	if cluster.Generation <= 1 {
		return nil
	}
	rows, _, err := x.c.list(ctx, dirReserved, n.Escaped()+"/", "", 1)
	if err != nil || len(rows) == 0 {
		return err
	}
	return meta.Invalidf("the name %[1]s is reserved for a stream that a restore left out: "+
		"bring it back with `varve left-out adopt %[1]s`, or delete it with `varve left-out purge %[1]s`", n)
}

// Adopt replaces a left-out stream by its rows. It can be repeated. Quotas do not apply, as in a
// restore. Errors: meta.ErrExists if its name is taken, and meta.ErrNotFound.
func (x LeftOutStreams) Adopt(ctx context.Context, l LeftOut, s StreamShards) error {
	return x.c.apply(ctx, "adopt stream "+l.Name.String(), func() (kvstore.Transaction, error) {
		t, live, stone, err := x.remove(ctx, l)
		switch {
		case err != nil, live == s.Stream.Incarnation:
			return kvstore.Transaction{}, err
		case live != 0:
			return t, meta.Errorf(meta.ErrExists, "stream %s cannot be adopted, because a new stream has its name", l.Name)
		case len(t.Then) == 0, stone.Covers(s.Stream.Incarnation):
			return t, meta.Errorf(meta.ErrNotFound, "stream %s cannot be adopted, because it was deleted", l.Name)
		}
		marked, err := x.c.Feeds().markRecovered(ctx, s)
		if err != nil {
			return t, err
		}
		return x.c.Streams().add(ctx, t, marked)
	})
}

// Delete deletes a left-out stream, and with whole also what snapshots keep of it. It can be
// repeated. The error is meta.ErrExists if its tombstone would cover the stream that has its name.
func (x LeftOutStreams) Delete(ctx context.Context, l LeftOut, whole bool) error {
	return x.c.apply(ctx, "delete stream "+l.Name.String(), func() (kvstore.Transaction, error) {
		t, live, stone, err := x.remove(ctx, l)
		if err != nil || len(t.Then) == 0 {
			return t, err
		}
		reserved, err := listRows(ctx, x.c, dirReserved+l.Name.Escaped()+"/", decodeLeftOut)
		if live != 0 && live <= l.Incarnation || len(reserved) > 0 && reserved[0].Incarnation < l.Incarnation {
			return t, meta.Errorf(meta.ErrExists, "incarnation %d of stream %s cannot be deleted while an earlier one has the name", l.Incarnation, l.Name)
		}
		stone.Through = max(stone.Through, l.Incarnation)
		t.Then = append(t.Then, kvstore.Op{Key: tombstoneKey(l.Name), Value: encodeTombstone(stone)}, openPurge(Purge{l.Name, l.Incarnation, whole}))
		return t, err
	})
}

// remove returns a transaction that removes the row of a left-out stream if it exists, provided
// that the name's stream and tombstone stay as they are returned.
func (x LeftOutStreams) remove(ctx context.Context, l LeftOut) (t kvstore.Transaction, live meta.Incarnation, stone meta.Tombstone, err error) {
	kv, found, _, err := x.c.kv.Get(ctx, l.key())
	if err != nil {
		return t, 0, stone, err
	}
	row, err := x.c.Stream(ctx, l.Name)
	if err != nil && !isNotFound(err) {
		return t, 0, stone, err
	}
	stone, stoneAt, _, err := x.c.Tombstones().read(ctx, l.Name)
	t.If = slices.Concat(
		kvstore.Unchanged(l.key(), kv.Mod, kv.Value),
		kvstore.Unchanged(streamKey(l.Name), row.Revision, EncodeStream(row)),
		kvstore.Unchanged(tombstoneKey(l.Name), stoneAt, encodeTombstone(stone)),
	)
	if found {
		t.Then = []kvstore.Op{{Key: l.key(), Delete: true}}
	}
	return t, row.Incarnation, stone, err
}
