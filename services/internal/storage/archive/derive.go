package archive

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
)

// derive returns the manifest of a slice mark that is in the bucket, from the mark's entry. The log
// keeps the newest confirmed mark, so a leader needs neither packs nor their index to continue from it.
//
// The result is nil if the log has no slice mark at that LSN. The only request is for the manifest
// object that the mark names, unless known, which may be nil, has its segments.
func (t *Tracker) derive(ctx context.Context, mark meta.LSN, known *tiering.Manifest) (*tiering.Manifest, error) {
	st, log := t.shard.Status(), t.log()
	if mark < st.Start || mark > st.Commit {
		return nil, nil
	}
	head, p, err := log.readMark(ctx, mark)
	if err != nil || p.Slice == nil {
		return nil, nil // The caller asks the bucket.
	}
	if head.Lineage != st.Lineage {
		// A mark that was unconfirmed at an abandon is stored in the new lineage, and so may its parent be.
		stored, _, ok := log.confirmation(ctx, mark, st.Commit)
		if !ok || stored != head.Lineage && p.Slice.ManifestMark == p.Parent && p.Parent != 0 {
			return nil, nil
		}
		head.Lineage = stored
	}
	h, err := tiering.SliceHeader(t.shard.ID(), head, &p, t.shard.Replica().Vector)
	if err != nil {
		return nil, nil
	}
	switch id := tiering.ManifestID(h.Stored); {
	case id.IsZero():
		known = nil
	case known == nil || known.StoredID() != id || known.StartOffset > h.StartOffset:
		if known, err = t.a.opts.Store.LoadStored(ctx, h.Shard, id); err != nil {
			return nil, err
		}
	}
	h.Row = slices.Clone(h.Row) // The entry may be part of a larger buffer.
	return tiering.Derive(known, &h, slices.Clone(p.State))
}

// forgetDerived drops the cached manifest if it follows from the log alone. An idle shard that has
// only slices then keeps no second copy of its state.
func (t *Tracker) forgetDerived() {
	st := t.shard.Status()
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := t.manifest; m != nil && m.Derived && m.Stored.IsZero() && m.Lineage == st.Lineage && m.Mark == st.ConfirmedMark && m.Mark >= st.Start {
		t.manifest = nil
	}
}

// confirmation returns the lineage and the payload of the entry, up to an LSN, that confirms a mark.
func (l shardLog) confirmation(ctx context.Context, mark, through meta.LSN) (meta.Lineage, entry.ConfirmPayload, bool) {
	for e, err := range l.entries(ctx, mark+1, through+1) {
		if err != nil || e.Kind != entry.Confirm {
			continue
		}
		if p, err := entry.DecodeConfirm(e.Payload); err == nil && p.Mark == mark {
			return e.Lineage, p, true
		}
	}
	return 0, entry.ConfirmPayload{}, false
}

// mayBeMark reports whether the entry at an LSN is an archive mark, or cannot be read.
func (l shardLog) mayBeMark(at meta.LSN) bool {
	list, err := l.a.opts.Log.Read(l.shard.Status().Number, at, 1)
	return err != nil || len(list) == 0 || list[0].Kind == entry.Mark
}
