package archive

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Unarchived reports whether the log has records, positions or other changes of clients that the bucket may lack.
func (st *Status) Unarchived() bool {
	return st.Gone == nil && (st.Next > st.ConfirmedNext || st.Placed != 0 && st.Placed >= st.Droppable)
}

// CommittedUnarchived is [Status.Unarchived] for the entries that are known to be committed.
func (st *Status) CommittedUnarchived() bool {
	return st.Gone == nil && (st.Committed > st.ConfirmedNext || st.Placed != 0 && st.Placed >= st.Droppable && st.Placed <= st.Commit)
}

// UnarchivedSince returns a time before which all changes of clients in this replica are in the bucket. It reads
// the log, and returns 0 if that fails.
func (t *Tracker) UnarchivedSince(st *Status) (since meta.Micros) {
	for lsn := max(st.Droppable, st.Start); lsn <= st.Last; lsn++ {
		list, err := t.a.opts.Log.Read(st.Number, lsn, 1)
		if err != nil || len(list) == 0 {
			return since // The times of later entries are no lower.
		}
		since = list[0].Time
		switch list[0].Kind {
		case entry.Open, entry.Close, entry.Mark, entry.Confirm:
		default:
			return since
		}
	}
	return since
}

// Hurry has a shard that is led here archived now. It reports whether that is under way and has not failed.
func (t *Tracker) Hurry(st *Status) (working bool) {
	s := t.snapshot()
	if !s.busy() {
		t.Request(st.Commit)
	}
	return s.round.failures == 0 && s.round.err == nil
}
