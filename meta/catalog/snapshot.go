package catalog

import (
	"context"
	"math/rand/v2"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Snapshots numbers the snapshots, and records their states and the results of their verification.
type Snapshots struct{ c *Catalog }

// SnapshotState says how far a snapshot is.
//
//	taking -> kept -> leaving -> gone -> (no row)
//	   +--------------->   when whoever took it ended in between
type SnapshotState string

// The states.
const (
	SnapshotTaking  SnapshotState = "taking"  // nothing is removed from the bucket meanwhile
	SnapshotKept    SnapshotState = "kept"    // it keeps its objects
	SnapshotLeaving SnapshotState = "leaving" // so it does until nobody can restore it any more
	SnapshotGone    SnapshotState = "gone"    // what is left of it is garbage
)

// SnapshotRow is a snapshot as the catalog knows it. What is in it lies in the bucket.
type SnapshotRow struct {
	ID        meta.SnapshotID
	State     SnapshotState
	By        meta.BrokerID // who takes it
	Boot      meta.BootNonce
	Scheduled bool // taken by itself, and deleted by itself
	Created   meta.Micros
	Streams   uint64 // once it is kept
	Shards    uint64
	Missing   uint64        // of these, shards that were not captured in full
	Revision  meta.Revision // of the last write; not stored
	Parts     uint64        // how many it has; 0 if it was taken below format level 3
	NotAtomic bool          // it may hold only a part of some transactions
}

type snapshotWire struct {
	Level     uint16         `json:"level"`
	ID        string         `json:"id"` // meta.SnapshotID.Key
	State     SnapshotState  `json:"state"`
	By        meta.BrokerID  `json:"by"`
	Boot      meta.BootNonce `json:"boot"`
	Scheduled bool           `json:"scheduled"`
	Created   meta.Micros    `json:"created"`
	Streams   uint64         `json:"streams"`
	Shards    uint64         `json:"shards"`
	Missing   uint64         `json:"missing"`
	Parts     uint64         `json:"parts,omitempty"`
	NotAtomic bool           `json:"not_atomic,omitempty"`
}

func encodeSnapshot(s SnapshotRow) []byte {
	return encode(snapshotWire{Level, s.ID.Key(), s.State, s.By, s.Boot, s.Scheduled, s.Created, s.Streams, s.Shards, s.Missing, s.Parts, s.NotAtomic})
}

func decodeSnapshot(kv kvstore.KeyValue) (SnapshotRow, error) {
	w, err := decode(kv, Level, func(w *snapshotWire) uint16 { return w.Level })
	if err != nil {
		return SnapshotRow{}, err
	}
	id, err := meta.ParseSnapshotKey(w.ID)
	if err != nil {
		return SnapshotRow{}, corrupt(kv, err)
	}
	if snapshotKey(id) != kv.Key {
		return SnapshotRow{}, misplaced(kv, "snapshot "+w.ID)
	}
	return SnapshotRow{id, w.State, w.By, w.Boot, w.Scheduled, w.Created, w.Streams, w.Shards, w.Missing, kv.Mod, w.Parts, w.NotAtomic}, nil
}

// List lists all snapshots, oldest first.
func (x Snapshots) List(ctx context.Context) ([]SnapshotRow, error) {
	items, _, err := readAll(ctx, x.c.kv, dirSnapshots)
	rows := make([]SnapshotRow, 0, len(items))
	for _, kv := range items {
		if err == nil {
			err = push(&rows, kv, decodeSnapshot)
		}
	}
	return rows, err
}

// Begin notes that a broker's boot takes a snapshot, under the next number, and
// from then on nothing is removed from the bucket until it is kept. Numbers may be lost,
// never repeated. One is taken at a time: a meta.ErrConflict says who takes another.
func (x Snapshots) Begin(ctx context.Context, by meta.BrokerID, boot meta.BootNonce, scheduled bool) (SnapshotRow, error) {
	row := SnapshotRow{State: SnapshotTaking, By: by, Boot: boot, Scheduled: scheduled, Created: meta.MicrosOf(x.c.opt.Now())}
	row.ID.Token = rand.Uint64()
	return change(ctx, x.c, "begin a snapshot", func() (SnapshotRow, error) {
		n, guard, put, err := x.c.counter(ctx, keySnapshots)
		if err != nil {
			return row, err
		}
		all, err := x.List(ctx)
		if err != nil {
			return row, err
		}
		for _, s := range all {
			if s.ID.Token == row.ID.Token {
				return s, nil // an attempt of ours whose answer was lost
			}
			if s.State == SnapshotTaking {
				return row, meta.Errorf(meta.ErrConflict, "broker %s is taking snapshot %s: wait for it to finish", s.By, s.ID)
			}
		}
		cluster, err := x.c.Cluster(ctx)
		if err != nil {
			return row, err
		}
		row.ID.Generation, row.ID.Number = cluster.Generation, n+1
		r, err := x.c.commit(ctx, kvstore.Transaction{If: guard, Then: []kvstore.Op{put, {Key: snapshotKey(row.ID), Value: encodeSnapshot(row)}}})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}

// Write replaces a snapshot's row as it was read by its next one; nil removes it.
// meta.ErrConflict: somebody else changed it since.
func (x Snapshots) Write(ctx context.Context, row SnapshotRow, next *SnapshotRow) error {
	also := outdatedResults(row, next)
	if row.State == SnapshotTaking && next != nil && next.State == SnapshotKept {
		// This program begins no snapshot below the baseline, so this one records it.
		also = append(also, kvstore.Op{Key: keyBaselineSnapshot, Delete: true})
	}
	return x.write(ctx, row, next, also...)
}

func (x Snapshots) write(ctx context.Context, row SnapshotRow, next *SnapshotRow, also ...kvstore.Op) error {
	key := snapshotKey(row.ID)
	op := kvstore.Op{Key: key, Delete: next == nil}
	if next != nil {
		op.Value = encodeSnapshot(*next)
	}
	_, err := change(ctx, x.c, "change snapshot "+row.ID.String(), func() (struct{}, error) {
		r, err := x.c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(key, row.Revision, encodeSnapshot(row)), Then: append([]kvstore.Op{op}, also...)})
		if err != nil || r.Applied {
			return struct{}{}, err
		}
		found, there := r.Found[key]
		if there == (next != nil) && (next == nil || string(found.Value) == string(op.Value)) {
			return struct{}{}, nil // an earlier attempt, or somebody who wanted the same
		}
		return struct{}{}, meta.Errorf(meta.ErrConflict, "snapshot %s was changed by another request", row.ID)
	})
	return err
}

// Recover notes a snapshot of this generation that the catalog has lost, and continues after its number.
// Pass the oldest snapshot first. If the catalog has used the number, it only replaces a row that was
// being taken at the revision of the recovery.
func (x Snapshots) Recover(ctx context.Context, row SnapshotRow, recovered meta.Revision) error {
	put := kvstore.Op{Key: snapshotKey(row.ID), Value: encodeSnapshot(row)}
	return x.c.apply(ctx, "recover snapshot "+row.ID.String(), func() (kvstore.Transaction, error) {
		used, guard, _, err := x.c.counter(ctx, keySnapshots)
		if err != nil {
			return kvstore.Transaction{}, err
		}
		if used < row.ID.Number {
			return kvstore.Transaction{If: guard, Then: []kvstore.Op{put, {Key: keySnapshots, Value: encodeNumber(row.ID.Number)}}}, nil
		}
		kv, found, _, err := x.c.kv.Get(ctx, put.Key)
		if err != nil || !found || kv.Mod > recovered {
			return kvstore.Transaction{}, err
		}
		known, err := decodeSnapshot(kv)
		if err != nil || known.State != SnapshotTaking {
			return kvstore.Transaction{}, err
		}
		return kvstore.Transaction{If: kvstore.Unchanged(put.Key, kv.Mod, kv.Value), Then: []kvstore.Op{put}}, nil
	})
}

// Import notes the snapshots that a restored cluster found in its bucket. It can
// be repeated.
func (x Snapshots) Import(ctx context.Context, rows []SnapshotRow) error {
	var groups []importGroup
	for _, row := range rows {
		groups = append(groups, importGroup{ops: []kvstore.Op{{Key: snapshotKey(row.ID), Value: encodeSnapshot(row)}}})
	}
	return x.c.Restore().importAll(ctx, groups)
}
