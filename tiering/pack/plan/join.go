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
func (t *Totals) join(moved []*slot) []Run {
	var runs []Run
	var last *slot
	var keep Retention
	for i, s := range moved {
		// Finding the retention is expensive, and a shard with one slice has nothing to join.
		if t.in.Retention != nil && (last == nil || last.Shard != s.Shard) && i+1 < len(moved) && moved[i+1].Shard == s.Shard {
			keep = t.in.Retention(s.Entry)
		}
		if last == nil || !adjacent(last, s) || !t.fits(&runs[len(runs)-1], s, keep) {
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
func (t *Totals) fits(run *Run, s *slot, keep Retention) bool {
	if full := t.in.Limits.SliceBytes; run.records >= full || s.RecordBytes() >= full {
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

// filler divides runs among packs, keeping their order. A run of full size gets a pack of its own.
type filler struct {
	packs int
	open  int   // the pack that takes the next small run
	size  int64 // of that pack; 0 if there is none
}

// place returns the number of the pack for the next run.
func (f *filler) place(run Run, l *Limits) int {
	if run.records >= l.SliceBytes {
		f.packs++
		return f.packs - 1
	}
	if f.size == 0 || f.size+run.size > l.PackBytes {
		f.open, f.size, f.packs = f.packs, 0, f.packs+1
	}
	f.size += run.size
	return f.open
}

func (t *Totals) fill(runs []Run) (outputs []Output) {
	var f filler
	for _, run := range runs {
		i := f.place(run, &t.in.Limits)
		if i == len(outputs) {
			outputs = append(outputs, nil)
		}
		outputs[i] = append(outputs[i], run)
	}
	return outputs
}
