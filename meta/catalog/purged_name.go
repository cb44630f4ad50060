package catalog

import (
	"cmp"
	"context"
	"errors"
	"iter"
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

// Each is [Tombstones.Each] for the recorded purges.
func (x PurgedNames) Each(ctx context.Context, at meta.Revision) iter.Seq2[meta.Tombstone, error] {
	return eachDecoded(ctx, x.c.kv, dirPurged, at, decodePurged)
}

// Revisions returns the revisions of the oldest and the newest purge that are recorded in a namespace, or zeros.
func (x PurgedNames) Revisions(ctx context.Context, namespace string) (first, last meta.Revision, _ error) {
	err := x.c.eachRow(ctx, []string{dirPurged}, []string{namespace + "/"}, func(_ string, kv kvstore.KeyValue) {
		first = min(cmp.Or(first, kv.Mod), kv.Mod)
		last = max(last, kv.Mod)
	})
	return first, last, err
}

// List returns the recorded purges of a namespace, or with "" of all, and the revision of that list.
func (x PurgedNames) List(ctx context.Context, namespace string) (purged []meta.Tombstone, at meta.Revision, _ error) {
	dir := dirPurged
	if namespace != "" {
		dir += namespace + "/"
	}
	items, at, err := readAll(ctx, x.c.kv, dir)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&purged, items[i], decodePurged)
	}
	return purged, at, err
}

// Watch reports the purges that are recorded after a revision. Through is 0 for one that is forgotten. It returns
// when ctx ends or the watch breaks, after which changes may have been missed.
func (x PurgedNames) Watch(ctx context.Context, after meta.Revision, changed func(meta.Tombstone)) error {
	w := x.c.kv.Watch(ctx, dirPurged, after+1)
	defer w.Close()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case changes, ok := <-w.C():
			if !ok {
				return errors.Join(errors.New("the watch of purges has ended"), w.Err())
			}
			for _, e := range changes.Events {
				if e.Deleted {
					changed(meta.Tombstone{Stream: scopeOf(e.KV.Key, dirPurged)})
					continue
				}
				t, err := decodePurged(e.KV)
				if err != nil {
					return err
				}
				changed(t)
			}
		}
	}
}
