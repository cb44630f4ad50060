package catalog

import (
	"bytes"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Import writes an export's features, tokens, namespaces, tombstones and streams into a
// cluster. The caller has prepared the shard rows (a restore makes them hibernating,
// in a new lineage) and raised the incarnation floor. It can be repeated after an
// interruption: rows that are there already, the same, are left alone; a name that
// holds something else is a meta.ErrExists. A stream that a tombstone covers is
// refused (meta.ErrDeleted).
func (x Restore) Import(ctx context.Context, e Export) error {
	// The bucket may have a stream with the settings of a feature before it records the feature itself.
	if slices.ContainsFunc(e.Streams, needsSafeDefaults) && !x.c.Enabled(FeatureSafeDefaults) {
		if err := x.c.Features().Finalize(ctx, FeatureSafeDefaults); err != nil {
			return err
		}
	}
	var rows []importGroup
	if missing := slices.DeleteFunc(slices.Clone(e.Features), x.c.Enabled); len(missing) > 0 {
		rows = append(rows, importGroup{ops: featureRows(missing, x.c.Level())})
	}
	for _, t := range e.Tokens {
		rows = append(rows, importGroup{ops: []kvstore.Op{{Key: tokenKey(t.ID), Value: encodeToken(t)}}})
	}
	for _, n := range e.Namespaces {
		rows = append(rows, importGroup{ops: []kvstore.Op{{Key: namespaceKey(n.Name), Value: encodeNamespace(n)}}})
	}
	for _, q := range e.Quotas {
		rows = append(rows, importGroup{ops: []kvstore.Op{{Key: quotaKey(q.Namespace), Value: encodeQuota(q)}}})
	}
	dead := make(map[meta.StreamName]meta.Incarnation, len(e.Tombstones))
	for _, t := range e.Tombstones {
		dead[t.Stream] = t.Through
		rows = append(rows, importGroup{
			ops: []kvstore.Op{{Key: tombstoneKey(t.Stream), Value: encodeTombstone(t)}},
			or:  func() error { return x.c.Tombstones().Raise(ctx, t) },
		})
	}
	// Tombstones stand before the streams, so that a stop in between shows nothing that
	// was deleted.
	if err := x.importAll(ctx, rows); err != nil {
		return err
	}
	if e.Folded != (Folded{}) {
		if err := x.c.Tombstones().RaiseFolded(ctx, e.Folded); err != nil {
			return err
		}
	}
	type creation struct {
		name        meta.StreamName
		incarnation meta.Incarnation
	}
	shards := make(map[creation][]ShardRow, len(e.Streams))
	for _, row := range e.Shards {
		of := creation{row.ID.Stream, row.ID.Incarnation}
		shards[of] = append(shards[of], row)
	}
	rows = rows[:0]
	for _, s := range e.Streams {
		if dead[s.Name] >= s.Incarnation {
			return meta.Errorf(meta.ErrDeleted, "stream %s, incarnation %s, was deleted and cannot be imported", s.Name, meta.Hex(s.Incarnation))
		}
		ops := append([]kvstore.Op{{Key: streamKey(s.Name), Value: EncodeStream(s)}}, firstDeadline(s, 0)...)
		for _, row := range shards[creation{s.Name, s.Incarnation}] {
			ops = append(ops, rewrite(nil, &row, false)...)
		}
		ops = append(ops, indexUndeleted(s)...)
		rows = append(rows, importGroup{ops: append(ops, indexFeed(s, true)...)})
	}
	return x.importAll(ctx, rows)
}

func needsSafeDefaults(s StreamRow) bool { return s.Config.level() >= safeDefaultsLevel }

// importGroup is rows that are written together or not at all.
type importGroup struct {
	ops []kvstore.Op
	or  func() error // what to do instead where not all of them are absent; nil: see importOps
}

const (
	importOps   = kvstore.MaxOps / 4          // The comparison of a paged row can become two.
	importBytes = kvstore.MaxRequestBytes / 8 // of values; a comparison repeats each key
)

// importAll writes groups, many in one transaction: a store syncs once for each. Where one
// of them meets something, all of its transaction go alone.
func (x Restore) importAll(ctx context.Context, groups []importGroup) error {
	for len(groups) > 0 {
		var ops []kvstore.Op
		n, size := 0, 0
		for n < len(groups) && (n == 0 || len(ops)+len(groups[n].ops) <= importOps && size < importBytes) {
			for _, op := range groups[n].ops {
				size += 2*len(op.Key) + len(op.Value)
			}
			ops = append(ops, groups[n].ops...)
			n++
		}
		r, err := x.c.commit(ctx, absent(ops))
		if isUnknown(err) {
			err = nil // whether it is there shows below
		}
		if err != nil {
			return err
		}
		for _, g := range groups[:n] {
			if r.Applied {
				break
			}
			alone := g.or
			if alone == nil {
				alone = func() error { return x.importGroup(ctx, g.ops) }
			}
			if err := alone(); err != nil {
				return err
			}
		}
		if err := x.c.kv.NoteImported(ctx, len(ops)); err != nil {
			return err
		}
		groups = groups[n:]
	}
	return nil
}

// absent writes rows where there are none.
func absent(ops []kvstore.Op) kvstore.Transaction {
	t := kvstore.Transaction{Then: ops}
	for _, op := range ops {
		t.If = append(t.If, kvstore.Compare{Kind: kvstore.CompareMod, Key: op.Key})
	}
	return t
}

// importGroup writes rows that must be absent, or there already with the same bytes.
func (x Restore) importGroup(ctx context.Context, ops []kvstore.Op) error {
	_, err := change(ctx, x.c, "import "+ops[0].Key, func() (struct{}, error) {
		r, err := x.c.commit(ctx, absent(ops))
		if err != nil || r.Applied {
			return struct{}{}, err
		}
		for _, op := range ops {
			if found, there := r.Found[op.Key]; !there || !bytes.Equal(found.Value, op.Value) {
				return struct{}{}, meta.Errorf(meta.ErrExists, "the catalog already holds a different row under key %s: an import never overwrites", op.Key)
			}
		}
		return struct{}{}, nil
	})
	return err
}
