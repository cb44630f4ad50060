package compaction

import (
	"cmp"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Deleter removes deleted values from the inputs of a compaction, for a repair that puts those back.
type Deleter struct {
	Codec    *batch.Codec
	KeyBytes int // See [Job.KeyBytes].

	// A null value deletes nothing if it is aborted, or not below the first open record.
	Aborted participant.Ranges
	Stable  meta.Offset
}

// Apply returns the batches of values without the records for whose keys deletes has a later null value.
// It reads deletes once, and values once for each time that the keys fill the memory.
func (d Deleter) Apply(values, deletes iter.Seq2[entry.Entry, error]) (iter.Seq2[entry.Entry, error], error) {
	deleted, f := offsetSet{}, d.newFilter()
	for e, err := range deletes {
		if err != nil {
			return nil, err
		}
		if e.Offset >= d.Stable || d.Aborted.Hide(&e) {
			continue
		}
		var failed error
		err = d.Codec.Views(e.Payload, func(r *batch.View) bool {
			for r.Value == nil && !f.note(r) {
				failed = d.mark(values, f, deleted)
				f = d.newFilter()
			}
			return failed == nil
		})
		if err := cmp.Or(err, failed); err != nil {
			return nil, err
		}
	}
	if err := d.mark(values, f, deleted); err != nil {
		return nil, err
	}
	compressor := new(recompress.Compressor)
	keep := func(r *batch.View) bool { return !deleted.has(r.Offset) }
	return func(yield func(entry.Entry, error) bool) {
		for e, err := range values {
			more := false
			if err == nil {
				more, err = split(d.Codec, compressor, e, keep, func(part entry.Entry) bool { return yield(part, nil) })
			}
			if err != nil {
				yield(entry.Entry{}, err)
			}
			if err != nil || !more {
				return
			}
		}
	}, nil
}

func (d Deleter) newFilter() *filter {
	return &filter{newest: map[string]meta.Offset{}, free: cmp.Or(d.KeyBytes, defaultKeyBytes)}
}

// mark adds the records that a filter removes to a set.
func (d Deleter) mark(values iter.Seq2[entry.Entry, error], f *filter, deleted offsetSet) error {
	for e, err := range values {
		if err == nil {
			err = d.Codec.Views(e.Payload, func(r *batch.View) bool {
				if !f.keeps(r) {
					deleted.add(r.Offset)
				}
				return true
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// offsetSet is a sparse bitmap.
type offsetSet map[int64]uint64

func (s offsetSet) add(offset int64)      { s[offset/64] |= 1 << (offset % 64) }
func (s offsetSet) has(offset int64) bool { return s[offset/64]&(1<<(offset%64)) != 0 }
