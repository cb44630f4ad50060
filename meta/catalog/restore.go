package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Releases before format level 3 never read these keys. The journal has all of dirRecovery.
const (
	dirRecovery    = "recovery/"
	keyUnconfirmed = dirRecovery + "unconfirmed"
	keyReplicas    = dirRecovery + "replicas"

	keyVerified     = "backup/verified"
	keyRestoreWrote = "backup/restore-wrote"
)

// Restore fills a new catalog from a bucket, and keeps what the cluster must remember of that afterwards.
type Restore struct{ c *Catalog }

// Unconfirmed returns why a restore could not prove that it has the newest settings. Nothing may
// expire unless the result is empty.
func (x Restore) Unconfirmed(ctx context.Context) (string, error) {
	why, _, err := getRow[string](ctx, x.c, keyUnconfirmed)
	return why, err
}

// SetUnconfirmed sets the result of [Restore.Unconfirmed].
func (x Restore) SetUnconfirmed(ctx context.Context, why string) error {
	if why == "" {
		return x.c.write(ctx, kvstore.Op{Key: keyUnconfirmed, Delete: true})
	}
	return x.c.write(ctx, putRow(keyUnconfirmed, storedText(why)))
}

// RaiseReplicas records that shards may have so many replicas. A restore from surviving logs derives
// the quorum from it.
func (x Restore) RaiseReplicas(ctx context.Context, n uint64) error {
	return x.c.apply(ctx, "record the number of replicas", func() (kvstore.Transaction, error) {
		was, same, err := getRow[uint64](ctx, x.c, keyReplicas)
		if was >= n {
			return kvstore.Transaction{}, err
		}
		return kvstore.Transaction{If: same, Then: []kvstore.Op{putRow(keyReplicas, n)}}, err
	})
}

// NoteWrites records that the restore is about to write objects of the cluster's generation.
func (x Restore) NoteWrites(ctx context.Context) error {
	return x.c.write(ctx, putRow(keyRestoreWrote, true))
}

// Wrote reports whether [Restore.NoteWrites] has been called.
func (x Restore) Wrote(ctx context.Context) (bool, error) {
	wrote, _, err := getRow[bool](ctx, x.c, keyRestoreWrote)
	return wrote, err
}

// Finish ends the state [Cluster.Restoring]. Again is harmless.
func (x Restore) Finish(ctx context.Context) error {
	_, err := change(ctx, x.c, "end the restore", func() (struct{}, error) {
		_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: keyRestoring, Delete: true}}})
		return struct{}{}, err
	})
	return err
}

// Inherit records an operator's confirmation that the clusters from which this one was restored are gone
// permanently, so that nothing more is written in their lineages.
func (x Restore) Inherit(ctx context.Context) error {
	_, err := change(ctx, x.c, "inherit what was restored", func() (struct{}, error) {
		cl, err := x.c.Cluster(ctx)
		if err != nil {
			return struct{}{}, err
		}
		_, err = x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: keyInherited, Value: encodeNumber(uint64(meta.NewLineage(cl.Generation, 0)))}}})
		return struct{}{}, err
	})
	return err
}

// Inherited returns the lineage below which, as an operator has confirmed, nothing more is written.
func (x Restore) Inherited(ctx context.Context) (meta.Lineage, error) {
	kv, found, _, err := x.c.kv.Get(ctx, keyInherited)
	if err != nil || !found {
		return 0, err
	}
	n, err := decodeNumber(kv)
	return meta.Lineage(n), err
}

// RaiseFloor raises the incarnation floor, as a restore does before it registers
// any stream. Lower values change nothing.
func (x Restore) RaiseFloor(ctx context.Context, floor meta.Incarnation) error {
	_, err := change(ctx, x.c, "raise the incarnation floor", func() (struct{}, error) {
		kv, found, _, err := x.c.kv.Get(ctx, keyCluster)
		if err != nil {
			return struct{}{}, err
		}
		if !found {
			return struct{}{}, meta.Errorf(meta.ErrNotFound, "the catalog has no cluster row")
		}
		cl, err := decodeCluster(kv)
		if err != nil || cl.Floor >= floor {
			return struct{}{}, err
		}
		cl.Floor = floor
		r, err := x.c.commit(ctx, kvstore.Transaction{
			If:   kvstore.Unchanged(keyCluster, kv.Mod, kv.Value),
			Then: []kvstore.Op{{Key: keyCluster, Value: encodeCluster(cl)}},
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return struct{}{}, err
	})
	return err
}

// keyRewoundBy holds the argument of [Restore.NoteRewoundBy].
const keyRewoundBy = dirRecovery + "rewound-by"

// NoteRewoundBy records the latest generation whose restore may not have continued the cluster before it, as after a
// return to a snapshot.
func (x Restore) NoteRewoundBy(ctx context.Context, generation uint32) error {
	return x.c.write(ctx, putRow(keyRewoundBy, generation))
}
