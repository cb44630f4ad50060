package catalog

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// These keys only schedule garbage collection and never prove that an object is garbage.
// Releases that do not know them ignore them, and snapshots do not include them.
const (
	dirGarbage = "garbage/"      // garbage/SHARD: the holder's boot nonce, or 0
	keyAudit   = "garbage-audit" // an auditWire
)

// Garbage schedules garbage collection: it notes the shards whose objects are to be listed, and the progress of the [Audit].
type Garbage struct{ c *Catalog }

// GarbageNote says that a shard may have garbage which no new leader would look for.
type GarbageNote struct {
	Shard meta.ShardID
	// Holder is the boot of the broker that has the garbage queued in memory. If it is zero,
	// or that boot has ended, the shard's objects have to be listed.
	Holder   meta.BootNonce
	Revision meta.Revision
}

func garbageKey(id meta.ShardID) string { return dirGarbage + id.Key() }

// Notes returns all notes.
func (x Garbage) Notes(ctx context.Context) ([]GarbageNote, error) {
	items, _, err := readAll(ctx, x.c.kv, dirGarbage)
	if err != nil {
		return nil, err
	}
	notes := make([]GarbageNote, len(items))
	for i, kv := range items {
		id, err := parseShardKey(strings.TrimPrefix(kv.Key, dirGarbage))
		if err != nil {
			return nil, corrupt(kv, err)
		}
		holder, err := decodeNumber(kv)
		if err != nil {
			return nil, err
		}
		notes[i] = GarbageNote{Shard: id, Holder: meta.BootNonce(holder), Revision: kv.Mod}
	}
	return notes, nil
}

// Note writes a note without a holder for each shard, replacing any note that it has.
func (x Garbage) Note(ctx context.Context, shards []meta.ShardID) error {
	for some := range slices.Chunk(shards, kvstore.MaxOps/2) {
		_, err := change(ctx, x.c, "note garbage of "+some[0].String(), func() (struct{}, error) {
			r, err := x.c.commit(ctx, kvstore.Transaction{Then: noteOps(some)})
			if err == nil && !r.Applied {
				err = errRaced
			}
			return struct{}{}, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func noteOps(shards []meta.ShardID) []kvstore.Op {
	ops := make([]kvstore.Op, len(shards))
	for i, id := range shards {
		ops[i] = kvstore.Op{Key: garbageKey(id), Value: encodeNumber(0)}
	}
	return ops
}

// Hold writes a note with a holder and returns its revision. The shard must have no
// note, or the one of revision known. Any other note asks for a listing, which the holder
// has not done: that note is kept, and the result is 0.
func (x Garbage) Hold(ctx context.Context, id meta.ShardID, holder meta.BootNonce, known meta.Revision) (meta.Revision, error) {
	key := garbageKey(id)
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareMod, Key: key, Revision: known}},
		Then: []kvstore.Op{{Key: key, Value: encodeNumber(uint64(holder))}},
	})
	switch {
	case err != nil:
		return 0, err
	case r.Applied:
		return r.Revision, nil
	}
	return 0, x.Note(ctx, []meta.ShardID{id})
}

// Clear removes a shard's note if it still has the given revision.
func (x Garbage) Clear(ctx context.Context, id meta.ShardID, at meta.Revision) error {
	key := garbageKey(id)
	_, err := x.c.commit(ctx, kvstore.Transaction{If: []kvstore.Compare{{Kind: kvstore.CompareMod, Key: key, Revision: at}}, Then: []kvstore.Op{{Key: key, Delete: true}}})
	return err
}

// Audit is the progress of a pass that has the objects of every shard listed once. The zero
// value says that no pass has begun.
type Audit struct {
	After     meta.ShardID  // the last shard that was passed; zero at the start
	Finished  meta.Micros   // when the pass ended; 0 while it runs
	Inherited meta.Lineage  // [Restore.Inherited] when the pass began
	Revision  meta.Revision // of the last write; not stored
}

type auditWire struct {
	Level     uint16       `json:"level"`
	After     string       `json:"after,omitempty"`
	Finished  meta.Micros  `json:"finished"`
	Inherited meta.Lineage `json:"inherited"`
}

// Audit returns the state of the latest pass.
func (x Garbage) Audit(ctx context.Context) (Audit, error) {
	p, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: keyAudit, Limit: 1})
	if err != nil || len(p.Items) == 0 {
		return Audit{}, err
	}
	kv := p.Items[0]
	w, err := decode(kv, Level, func(w *auditWire) uint16 { return w.Level })
	a := Audit{Finished: w.Finished, Inherited: w.Inherited, Revision: kv.Mod}
	if err == nil && w.After != "" {
		if a.After, err = parseShardKey(w.After); err != nil {
			err = corrupt(kv, err)
		}
	}
	return a, err
}

// AdvanceAudit writes the state of the pass together with a note for each shard, of which
// there must be fewer than [kvstore.MaxOps]. It does nothing if the stored state is no longer at
// a.Revision.
func (x Garbage) AdvanceAudit(ctx context.Context, a Audit, shards []meta.ShardID) error {
	w := auditWire{Level: Level, Finished: a.Finished, Inherited: a.Inherited}
	if a.After != (meta.ShardID{}) {
		w.After = a.After.Key()
	}
	_, err := x.c.commit(ctx, kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareMod, Key: keyAudit, Revision: a.Revision}},
		Then: append(noteOps(shards), kvstore.Op{Key: keyAudit, Value: encode(w)}),
	})
	return err
}

// RestartAudit makes a new pass begin.
func (x Garbage) RestartAudit(ctx context.Context) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: keyAudit, Delete: true}}})
	return err
}
