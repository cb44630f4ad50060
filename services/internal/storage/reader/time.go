package reader

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal"
)

// FindTime returns the first offset whose append time is not before t, or the tail if there is
// none. The offset is never below the shard's start.
func (c *Cursor) FindTime(ctx context.Context, t meta.Micros) (meta.Offset, error) {
	if !c.attached.Load() {
		archive := c.archive.Load()
		at, found, err := archive.FindTime(ctx, t)
		if found || err != nil {
			return at, err
		}
		if c.stillHibernating(ctx) {
			return archive.Manifest().NextOffset, nil
		}
		if err := c.attach(ctx); err != nil {
			return 0, err
		}
	}
	for { // It repeats only while the log keeps dropping entries, and until ctx ends.
		before := c.shard.State()
		if before.Err != nil {
			return 0, before.Err
		}
		at, cold, err := c.searchTime(ctx, &before, t)
		dropped := errors.Is(err, wal.ErrNotLocal)
		if cold || err != nil && !dropped {
			return at, err
		}
		after := c.shard.State()
		if after.Err != nil { // The log may have forgotten the shard during the search.
			return 0, after.Err
		}
		// An entry that left the log after the archive was searched was found in neither.
		moved := after.Droppable != before.Droppable
		if !moved && !dropped {
			return at, nil
		}
		if !moved || ctx.Err() != nil {
			return 0, meta.Errorf(meta.ErrUnavailable, "shard %s: its records are being moved from the log to the bucket: try again", c.id)
		}
	}
}

// searchTime searches the sources from the oldest to the newest: the archive, the log and the
// memory. Cold says that the archive had the answer.
func (c *Cursor) searchTime(ctx context.Context, st *State, t meta.Micros) (at meta.Offset, cold bool, err error) {
	clamp := func(o meta.Offset) meta.Offset { return min(max(o, st.Start), st.Tail) }
	if st.ArchivedEnd > 1 {
		found := false
		archive, err := c.openArchive(ctx)
		// The times of packed records are not in the manifest, so a search among them needs the bucket.
		if archive != nil && (len(archive.Manifest().Packed) == 0 || !c.logPrecedes(st, t)) {
			at, found, err = archive.FindTime(ctx, t)
		}
		if err != nil {
			return 0, false, err
		}
		if found {
			return clamp(at), true, nil
		}
	}
	if st.Number == 0 {
		return st.Tail, false, nil
	}
	log := c.service.opts.Log
	lsn, found, err := log.FindTime(st.Number, t)
	if err != nil {
		return 0, false, c.shard.ExplainLogError(st.Number, err)
	}
	if !found || lsn > st.Commit {
		if at, found := c.shard.FindUnwritten(t, st.Commit); found {
			return clamp(at), false, nil
		}
		return st.Tail, false, nil
	}
	entries, err := log.ReadOn(st.Number, lsn, 1, &wal.Cursor{})
	if err == nil && len(entries) == 0 {
		err = wal.ErrNotLocal
	}
	if err != nil {
		return 0, false, err
	}
	return clamp(entries[0].Offset), false, nil
}

// logPrecedes reports whether the log has a committed batch that was appended before t. All records
// that the log has dropped are then before t too.
func (c *Cursor) logPrecedes(st *State, t meta.Micros) bool {
	if st.Number == 0 {
		return false
	}
	log := c.service.opts.Log
	oldest, found, err := log.FindTime(st.Number, 0)
	if err != nil || !found || oldest > st.Commit {
		return false
	}
	first, found, err := log.FindTime(st.Number, t)
	return err == nil && (!found || first > oldest)
}
