package compaction

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

// keyOverhead is the approximate memory that a key needs in a filter beside its bytes.
const keyOverhead = 72

// filter decides which records survive a pass. It does no I/O.
type filter struct {
	start   meta.Offset // The records below it are trimmed.
	expired meta.Offset // The null values below it have outlived the delete retention.
	keyless meta.Offset // The records without a key are removed below it.
	end     meta.Offset // The pass knows nothing about the records from here on.

	purged func(*batch.View) bool // Unless it is nil, it selects the only records to remove; see [Job.Erase].

	newest map[string]meta.Offset // For each key that has a record between the clean offset and end.
	free   int                    // The memory that is left for newest, in bytes.
}

// note adds the next new record. It returns false, and changes nothing, if there is no memory for
// its key. The first key is always accepted, so that every pass makes progress.
func (f *filter) note(r *batch.View) bool {
	if _, known := f.newest[string(r.Key)]; !known {
		cost := len(r.Key) + keyOverhead
		if cost > f.free && len(f.newest) > 0 {
			return false
		}
		f.free -= cost
	}
	if r.Key != nil {
		f.newest[string(r.Key)] = meta.Offset(r.Offset)
	}
	f.end = meta.Offset(r.Offset) + 1
	return true
}

// keeps reports whether a record survives.
func (f *filter) keeps(r *batch.View) bool {
	switch offset := meta.Offset(r.Offset); {
	case offset < f.start:
		return false
	case offset >= f.end:
		return true
	case f.purged != nil:
		return !f.purged(r)
	case r.Key == nil:
		return offset >= f.keyless
	case f.newest[string(r.Key)] > offset:
		return false
	default:
		return r.Value != nil || offset >= f.expired
	}
}
