package catalog

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Purges tracks the removal of deleted streams from the bucket. A delete opens a [Purge], and finishing that leaves a
// check, which is a reminder to look for late uploads.
type Purges struct{ c *Catalog }

// Purge is a deleted incarnation whose tombstone object or data may still have to
// be seen to in the bucket. Its key is written by the delete's own transaction and
// removed once the work is done, so that a delete interrupted anywhere is
// finished, and what is left to do is found without looking at every tombstone.
type Purge struct {
	Stream      meta.StreamName
	Incarnation meta.Incarnation
	Whole       bool // also what snapshots keep of it
}

// dirPurges holds purges/NS/NAME/INCARNATION.
const dirPurges = "purges/"

func purgeKey(n meta.StreamName, i meta.Incarnation) string {
	return dirPurges + n.Escaped() + "/" + meta.Hex(i)
}

// PurgeRow is a purge as it is stored.
type PurgeRow struct {
	Purge
	Created  meta.Revision // orders purges by age
	Revision meta.Revision // of the last write
}

func decodePurge(dir string, kv kvstore.KeyValue) (row PurgeRow, err error) {
	row.Created, row.Revision = kv.Created, kv.Mod
	rest := strings.TrimPrefix(kv.Key, dir)
	at := strings.LastIndexByte(rest, '/')
	if at < 0 {
		return row, meta.Errorf(meta.ErrCorrupt, "catalog key %q: want %sNAMESPACE/NAME/INCARNATION", kv.Key, dir)
	}
	if row.Stream, err = meta.UnescapeStreamName(rest[:at]); err != nil {
		return row, corrupt(kv, err)
	}
	if row.Incarnation, err = meta.ParseHex[meta.Incarnation](rest[at+1:]); err != nil {
		return row, corrupt(kv, err)
	}
	whole, err := decodeNumber(kv)
	row.Whole = whole == purgeWhole
	return row, err
}

// Watch calls opened whenever a purge is opened or changed after a revision. It
// returns when ctx ends or the watch breaks; changes may have been missed then.
func (x Purges) Watch(ctx context.Context, after meta.Revision, opened func()) {
	w := x.c.kv.Watch(ctx, dirPurges, after+1)
	defer w.Close()
	for {
		select {
		case changes, ok := <-w.C():
			if !ok {
				return
			}
			if slices.ContainsFunc(changes.Events, func(e kvstore.Event) bool { return !e.Deleted }) {
				opened()
			}
		case <-ctx.Done():
			return
		}
	}
}

// dirPurgeChecks holds purge-checks/NS/NAME/INCARNATION, with the value of the purge.
// Releases that do not know this directory ignore it.
const dirPurgeChecks = "purge-checks/"

func purgeCheckKey(p Purge) string {
	return dirPurgeChecks + p.Stream.Escaped() + "/" + meta.Hex(p.Incarnation)
}

// Finish closes a purge and leaves a check in its place: a reminder to list the
// incarnation's objects again later. It does nothing if the purge was changed or finished
// since it was read.
func (x Purges) Finish(ctx context.Context, row PurgeRow) error {
	return x.move(ctx, row, purgeKey(row.Stream, row.Incarnation), purgeCheckKey(row.Purge))
}

// Reopen turns a check back into an open purge, unless it was changed since it was read.
func (x Purges) Reopen(ctx context.Context, check PurgeRow) error {
	return x.move(ctx, check, purgeCheckKey(check.Purge), purgeKey(check.Stream, check.Incarnation))
}

// move deletes the key from, if it is as the row was read, and writes the key to.
func (x Purges) move(ctx context.Context, row PurgeRow, from, to string) error {
	value := encodeNumber(uint64(Level))
	if row.Whole {
		value = encodeNumber(purgeWhole)
	}
	_, err := x.c.commit(ctx, kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareMod, Key: from, Revision: row.Revision}},
		Then: []kvstore.Op{{Key: from, Delete: true}, {Key: to, Value: value}},
	})
	return err
}

// purgeWhole stands in a purge's key in the place of the format level.
const purgeWhole = 0

// MakeWhole has what snapshots keep of a name's deleted streams removed, too.
func (x Purges) MakeWhole(ctx context.Context, n meta.StreamName) error {
	if err := x.c.PurgedNames().noteName(ctx, n); err != nil {
		return err
	}
	_, err := change(ctx, x.c, "purge all of "+n.String(), func() (struct{}, error) {
		items, at, err := readAll(ctx, x.c.kv, dirPurges+n.Escaped()+"/")
		if err != nil {
			return struct{}{}, err
		}
		checks, _, err := readOnce(ctx, x.c.kv, dirPurgeChecks+n.Escaped()+"/", at)
		if err != nil {
			return struct{}{}, err
		}
		whole := encodeNumber(purgeWhole)
		items = slices.DeleteFunc(append(items, checks...), func(kv kvstore.KeyValue) bool { return bytes.Equal(kv.Value, whole) })
		for some := range slices.Chunk(items, kvstore.MaxOps/4) {
			var t kvstore.Transaction
			for _, kv := range some {
				t.If = append(t.If, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value)...)
				t.Then = append(t.Then, kvstore.Op{Key: kv.Key, Value: whole})
			}
			r, err := x.c.commit(ctx, t)
			if err == nil && !r.Applied {
				err = errRaced
			}
			if err != nil {
				return struct{}{}, err
			}
		}
		return struct{}{}, nil
	})
	if err != nil {
		return err
	}
	// A purge writes its note for the compactor before it finishes, so one of the two is found.
	return x.c.PackPurges().makeWhole(ctx, n)
}

// State reports whether the purge of an incarnation is open, and whether it overrides
// snapshots. The latter is known for as long as the purge, its check or its note for the
// compactor exists.
func (x Purges) State(ctx context.Context, n meta.StreamName, i meta.Incarnation) (open, whole bool, err error) {
	var at meta.Revision // A purge moves between its two keys, so both are read at one revision.
	for _, dir := range []string{dirPurges, dirPurgeChecks} {
		items, read, err := readOnce(ctx, x.c.kv, dir+n.Escaped()+"/"+meta.Hex(i), at)
		if err != nil {
			return false, false, err
		}
		at = cmp.Or(at, read)
		for _, kv := range items {
			row, err := decodePurge(dir, kv)
			if err != nil {
				return false, false, err
			}
			open, whole = open || dir == dirPurges, whole || row.Whole
		}
	}
	notes, err := x.c.PackPurges().withPrefix(ctx, n.Escaped()+"/"+meta.Hex(i))
	return open, whole || slices.ContainsFunc(notes, func(p PackPurge) bool { return p.Whole }), err
}

// Again has deleted incarnations looked for in the bucket, after a restore: what was
// noted of them went with the catalog of before. It can be repeated.
func (x Purges) Again(ctx context.Context, deleted []meta.Tombstone) error {
	return x.Import(ctx, deleted, nil)
}

// Import is [Purges.Again] that also takes over which incarnations were purged.
func (x Purges) Import(ctx context.Context, deleted, purged []meta.Tombstone) error {
	var rows []importGroup
	through := map[meta.StreamName]meta.Incarnation{}
	for _, t := range purged {
		through[t.Stream] = t.Through
		rows = append(rows, importGroup{ops: []kvstore.Op{putRow(dirPurged+t.Stream.Escaped(), t.Through)}})
	}
	for _, t := range deleted {
		rows = append(rows, importGroup{ops: []kvstore.Op{openPurge(Purge{t.Stream, t.Through, t.Through <= through[t.Stream]})}})
	}
	return x.c.Restore().importAll(ctx, rows)
}

func openPurge(p Purge) kvstore.Op {
	value := uint64(Level)
	if p.Whole {
		value = purgeWhole
	}
	return kvstore.Op{Key: purgeKey(p.Stream, p.Incarnation), Value: encodeNumber(value)}
}
