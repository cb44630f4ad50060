package reader

import (
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/wal"
)

// logReader is a cursor's position in the write-ahead log. It remembers where the last page
// ended, so that a sequential read needs no lookup in the log's index.
type logReader struct {
	log     Log
	cursor  wal.Cursor
	buffers batch.Loan // the memory of the last page
	held    int        // its size

	nextLSN    meta.LSN    // the entry after the last page; 0 if it is not known
	nextOffset meta.Offset // the offset after the last page
}

func (r *logReader) init(log Log, pool *batch.Pool) {
	r.log, r.buffers.Pool, r.cursor.WholeExtents = log, pool, true
	r.cursor.Cache = true
	r.cursor.Room = func(n int) []byte {
		b := r.buffers.Get(n)
		r.held += cap(b)
		return b
	}
}

// hold hands the memory of the last page to the caller.
func (r *logReader) hold() (bytes int, release func()) {
	loan := r.buffers
	r.buffers = batch.Loan{Pool: loan.Pool}
	return r.held, loan.Return
}

// readArchived returns archived batches from an offset on, if the log's files still have them.
func (r *logReader) readArchived(st *State, from meta.Offset, maxBytes int) []entry.Entry {
	if !st.Uncompacted || from >= st.Archived {
		return nil
	}
	entries := r.log.ReadDropped(st.Number, from, maxBytes, r.cursor.Room)
	for len(entries) > 0 && entries[len(entries)-1].LSN > st.Commit {
		entries = entries[:len(entries)-1]
	}
	if len(entries) == 0 || NextOffset(entries[0]) <= from {
		return nil
	}
	return entries
}

// continues reports whether the last page ended at an offset.
func (r *logReader) continues(from meta.Offset) bool { return r.nextLSN > 0 && r.nextOffset == from }

// read returns committed batches from an offset on, or none if the log does not have the offset.
func (r *logReader) read(st *State, from meta.Offset, maxBytes int) ([]entry.Entry, error) {
	r.held = 0
	if st.Number == 0 {
		return nil, nil
	}
	entries, err := r.readLive(st, from, maxBytes)
	if len(entries) == 0 && err == nil {
		entries = r.readArchived(st, from, maxBytes)
	}
	if len(entries) == 0 {
		r.buffers.Return()
		r.held = 0
	}
	return entries, err
}

// readLive is read for the entries that the log has not dropped.
func (r *logReader) readLive(st *State, from meta.Offset, maxBytes int) (entries []entry.Entry, err error) {
	lsn, found := r.nextLSN, r.continues(from)
	r.nextLSN = 0
	if found {
		entries, err = r.batches(st, lsn, from, maxBytes)
	}
	if len(entries) == 0 && err == nil { // The position is unknown, or only commands follow it.
		if lsn, _ = r.log.Peek(st.Number, from); lsn > 0 {
			entries, _ = r.batches(st, lsn, from, maxBytes) // The search below decides whether an error concerns the offset.
		}
	}
	if len(entries) == 0 && err == nil {
		if lsn, found, err = r.log.FindOffset(st.Number, from); err != nil || !found {
			return nil, err
		}
		entries, err = r.batches(st, lsn, from, maxBytes)
	}
	if errors.Is(err, wal.ErrNotLocal) {
		return nil, nil
	}
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	last := entries[len(entries)-1]
	r.nextLSN, r.nextOffset = last.LSN+1, NextOffset(last)
	return entries, nil
}

// batches reads entries from an LSN on, and returns the committed batches that end above an offset.
func (r *logReader) batches(st *State, lsn meta.LSN, from meta.Offset, maxBytes int) ([]entry.Entry, error) {
	all, err := r.log.ReadOn(st.Number, lsn, maxBytes, &r.cursor)
	if err != nil {
		return nil, err
	}
	kept := all[:0]
	for _, e := range all {
		if e.LSN > st.Commit {
			break
		}
		if e.Kind == entry.Batch && NextOffset(e) > from {
			kept = append(kept, e)
		}
	}
	if len(kept) > 0 && kept[0].Offset > from {
		return nil, nil // The LSN holds a later batch now, so the offset must be looked up again.
	}
	return kept, nil
}
