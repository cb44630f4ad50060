package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirPurged holds recovery/purged/NS/NAME, the last purged incarnation of a name. A row stays until the
// purge has finished and no snapshot from before it is left, and longer in a namespace with feeds; see [FeedPurges].
const dirPurged = dirRecovery + "purged/"

// PurgedNames records the incarnations that were purged on request, so that no snapshot and no feed brings their records back.
type PurgedNames struct{ c *Catalog }

func decodePurged(kv kvstore.KeyValue) (t meta.Tombstone, err error) {
	if t.Stream, err = meta.UnescapeStreamName(kv.Key[len(dirPurged):]); err != nil {
		return t, corrupt(kv, err)
	}
	t.Through, err = decodeRow[meta.Incarnation](kv)
	return t, err
}

// Through returns the incarnation up to which no snapshot may bring a name's streams back, or 0.
func (x PurgedNames) Through(ctx context.Context, n meta.StreamName) (meta.Incarnation, error) {
	through, _, err := getRow[meta.Incarnation](ctx, x.c, dirPurged+n.Escaped())
	return through, err
}

// Note raises the result of [PurgedNames.Through].
func (x PurgedNames) Note(ctx context.Context, t meta.Tombstone) error {
	key := dirPurged + t.Stream.Escaped()
	return x.c.apply(ctx, "record the purge of "+t.Stream.String(), func() (kvstore.Transaction, error) {
		was, same, err := getRow[meta.Incarnation](ctx, x.c, key)
		if was >= t.Through {
			return kvstore.Transaction{}, err
		}
		return kvstore.Transaction{If: same, Then: []kvstore.Op{putRow(key, t.Through)}}, err
	})
}

// noteName records the purge of a name's deleted streams and of their internal streams.
func (x PurgedNames) noteName(ctx context.Context, n meta.StreamName) error {
	own, _, _, err := x.c.Tombstones().read(ctx, n)
	if err != nil {
		return err
	}
	internal, err := listRows(ctx, x.c, tombstoneKey(meta.InternalStream(meta.InternalPrefixOf(n))), decodeTombstone)
	for _, t := range append(internal, own) {
		if err == nil {
			err = x.Note(ctx, t)
		}
	}
	return err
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

// Forget removes the records of purges that no longer matter.
func (x PurgedNames) Forget(ctx context.Context) error {
	for r, more := (kvstore.RangeRequest{Prefix: dirPurged}), true; more; {
		page, err := x.c.kv.Range(ctx, r)
		if err != nil || len(page.Items) == 0 {
			return err
		}
		if err := x.forget(ctx, page.Items); err != nil {
			return err
		}
		r.After, more = page.Items[len(page.Items)-1].Key, page.More
	}
	return nil
}

// forget judges some records by the snapshots and feeds, which it reads after them.
func (x PurgedNames) forget(ctx context.Context, records []kvstore.KeyValue) error {
	// A left-out stream may be a feed with copies. These are read first, because an adoption turns one into a feed.
	reserved, discarded, err := x.c.LeftOutStreams().Any(ctx)
	if err != nil {
		return err
	}
	if reserved || discarded {
		return nil
	}
	// A snapshot that is deleted during this call may just have given a feed back.
	earlier, _, err := readAll(ctx, x.c.kv, dirSnapshots)
	if err != nil {
		return err
	}
	copiesGone, err := x.c.Feeds().copiesGone(ctx)
	if err != nil {
		return err
	}
	snapshots, _, err := readAll(ctx, x.c.kv, dirSnapshots)
	if err != nil {
		return err
	}
	snapshots = append(snapshots, earlier...)
	cluster, err := x.c.Cluster(ctx)
	if err != nil {
		return err
	}
	// A restore imports the snapshots of earlier generations after the purges, although they may be older.
	own := snapshotKey(meta.SnapshotID{Generation: cluster.Generation})
	for _, kv := range records {
		since, gone := copiesGone(kv)
		if !gone || slices.ContainsFunc(snapshots, func(s kvstore.KeyValue) bool { return s.Created <= since || s.Key < own }) {
			continue
		}
		t := kvstore.Transaction{If: kvstore.Unchanged(kv.Key, kv.Mod, kv.Value), Then: []kvstore.Op{{Key: kv.Key, Delete: true}}}
		t.If = append(t.If, withoutPurges(kv.Key[len(dirPurged):])...)
		if _, err := x.c.commit(ctx, t); err != nil {
			return err
		}
	}
	return nil
}
