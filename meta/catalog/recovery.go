package catalog

import (
	"context"
	"strings"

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

// recoveryWire wraps a row of format level 3.
type recoveryWire[T any] struct {
	Level uint16 `json:"level"`
	Row   T      `json:"row"`
}

func putRow[T any](key string, row T) kvstore.Op {
	return kvstore.Op{Key: key, Value: encode(recoveryWire[T]{recoveryLevel, row})}
}

func decodeRow[T any](kv kvstore.KeyValue) (T, error) {
	w, err := decode(kv, recoveryLevel, func(w *recoveryWire[T]) uint16 { return w.Level })
	return w.Row, err
}

// getRow returns a row, which is zero if it is absent, and the condition that it has not changed.
func getRow[T any](ctx context.Context, c *Catalog, key string) (row T, same []kvstore.Compare, err error) {
	kv, found, _, err := c.kv.Get(ctx, key)
	if err == nil && found {
		row, err = decodeRow[T](kv)
	}
	return row, kvstore.Unchanged(key, kv.Mod, kv.Value), err
}

// listRows decodes all rows under a prefix.
func listRows[T any](ctx context.Context, c *Catalog, prefix string, decode func(kvstore.KeyValue) (T, error)) (rows []T, err error) {
	items, _, err := readAll(ctx, c.kv, prefix)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&rows, items[i], decode)
	}
	return rows, err
}

// apply commits the transaction that prepare returns, unless that has no operations. It prepares
// it again after a conflict or an unknown outcome.
func (c *Catalog) apply(ctx context.Context, what string, prepare func() (kvstore.Transaction, error)) error {
	_, err := change(ctx, c, what, func() (kvstore.Result, error) {
		t, err := prepare()
		if err != nil || len(t.Then) == 0 {
			return kvstore.Result{}, err
		}
		r, err := c.commitJournaled(ctx, t)
		if err == nil && !r.Applied {
			err = errRaced
		}
		return r, err
	})
	return err
}

func (c *Catalog) write(ctx context.Context, op kvstore.Op) error {
	return c.apply(ctx, "write "+op.Key, func() (kvstore.Transaction, error) { return kvstore.Transaction{Then: []kvstore.Op{op}}, nil })
}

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

// Verified is the result of the cluster's checks that its snapshots can be restored.
type Verified struct {
	// Snapshot is the newest one that passed, and Created is when it was taken. Both may be zero.
	Snapshot meta.SnapshotID `json:"snapshot"`
	Created  meta.Micros     `json:"created"`
	// Checked is the one that was checked last, and Failure says why it did not pass.
	Checked meta.SnapshotID `json:"checked"`
	Failure string          `json:"failure,omitempty"`
}

// Verified returns the last argument of [Snapshots.SetVerified].
func (x Snapshots) Verified(ctx context.Context) (Verified, error) {
	v, _, err := getRow[Verified](ctx, x.c, keyVerified)
	return v, err
}

// SetVerified records the result of a check.
func (x Snapshots) SetVerified(ctx context.Context, v Verified) error {
	v.Failure = storedText(v.Failure)
	return x.c.write(ctx, putRow(keyVerified, v))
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

// storedText bounds a message, and makes it valid UTF-8 so that its encoding is canonical.
func storedText(s string) string { return strings.ToValidUTF8(s[:min(len(s), 2000)], "?") }
