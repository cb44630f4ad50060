package plan

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// retentionShare is the part of what a stream retains that one joined slice may hold. Retention
// removes whole slices, as it does whole segments.
const retentionShare = 8

// Retention is how much a stream keeps. A zero field is no limit.
type Retention struct {
	Age            time.Duration
	Bytes, Records uint64
}

// Run is one slice of a new pack: the result of [pack.Join] with these arguments.
type Run struct {
	Slices    []*pack.Entry // of one shard and lineage, oldest first; a cut is always alone
	From      meta.Offset   // records below this offset are not needed
	KeepState bool

	records int64 // an upper bound of the bytes of its records
	size    int64 // an upper bound of its [pack.Entry.Size]
}

// join makes runs of slices, which are in the order of the index.
func (r *Round) join(moved []int) []Run {
	var runs []Run
	var last *slot
	var keep Retention
	for _, i := range moved {
		s := &r.slots[i]
		if r.in.Retention != nil && (last == nil || last.Shard != s.Shard) {
			keep = r.in.Retention(s.Entry)
		}
		if last == nil || !adjacent(last, s) || !r.fits(&runs[len(runs)-1], s, keep) {
			runs = append(runs, Run{From: s.from})
		}
		run := &runs[len(runs)-1]
		run.add(s)
		last = s
	}
	return runs
}

func (run *Run) add(s *slot) {
	// A join keeps one header and one state. It can begin new blocks, but two neighbouring blocks
	// always exceed the block size together, so it has at most twice as many as its bytes require.
	const blockRef, blockSize = 2 * 24, 1 << 20
	run.Slices, run.KeepState = append(run.Slices, s.Entry), s.state
	run.records += s.RecordBytes() - s.trimmedBytes()
	run.size = s.neededBytes() - (s.RecordBytes() - s.trimmedBytes()) + run.records + blockRef*(2*run.records/blockSize+1)
}

// adjacent reports whether b continues a, and a's mark may disappear.
func adjacent(a, b *slot) bool {
	return a.Shard == b.Shard && a.Lineage == b.Lineage && !a.IsCut() && !a.final && a.NextOffset == b.FirstOffset && a.Mark < b.FirstMark
}

// fits reports whether a run may grow by a slice.
func (r *Round) fits(run *Run, s *slot, keep Retention) bool {
	if full := r.in.Limits.SliceBytes; run.records >= full || s.RecordBytes() >= full {
		return false
	}
	if run.records == 0 || len(s.Blocks) == 0 {
		return true
	}
	first := run.Slices[0]
	for i := 1; len(first.Blocks) == 0; i++ {
		first = run.Slices[i]
	}
	within := func(n, limit uint64) bool { return limit == 0 || n <= limit/retentionShare }
	return within(uint64(run.records+s.RecordBytes()), keep.Bytes) &&
		within(uint64(s.NextOffset-first.FirstOffset), keep.Records) &&
		within(uint64(s.LastTime-first.FirstTime), uint64(keep.Age.Microseconds()))
}

// fill divides runs among packs, keeping their order. A run of full size gets a pack of its own.
func (r *Round) fill(runs []Run) []Output {
	var outputs []Output
	var open Output
	var size int64
	for _, run := range runs {
		if run.records >= r.in.Limits.SliceBytes {
			outputs = append(outputs, Output{run})
			continue
		}
		if len(open) > 0 && size+run.size > r.in.Limits.PackBytes {
			outputs, open, size = append(outputs, open), nil, 0
		}
		open, size = append(open, run), size+run.size
	}
	if len(open) > 0 {
		outputs = append(outputs, open)
	}
	return outputs
}
