package plan

import (
	"math"

	"github.com/varve-io/varve/tiering/pack"
)

// testRound takes the steps of the compactor with all shards in one window.
type testRound struct {
	totals *Totals
	window *Window
}

// outcome is the result of a round with the index that follows from it.
type outcome struct {
	Result
	Index   []pack.Entry
	Purging []Purging
	Changed bool // The index differs from the previous one, or something is to be deleted.
}

func beginRound(in Input) *testRound {
	r := &testRound{totals: NewTotals(in, 1)}
	r.evaluate(nil)
	return r
}

func (r *testRound) evaluate(written []pack.Entry) {
	r.window = NewWindow(r.totals.in, written)
	r.totals.Set(0, r.window)
}

// rewrites returns the packs that are worth writing, the most urgent first.
func (r *testRound) rewrites() (rewrites []Rewrite) {
	t := *r.totals
	t.in.Limits.BatchSlices = math.MaxInt
	_ = t.Rewrite(func(int) (*Window, error) { return r.window, nil }, func(w Rewrite) error { // Neither function fails.
		rewrites = append(rewrites, w)
		return nil
	})
	return rewrites
}

// finish ends the round. Written is the whole directories of the packs that were stored for its rewrites.
func (r *testRound) finish(written []pack.Entry) outcome {
	in := &r.totals.in
	if len(written) > 0 || in.Damaged != nil {
		r.evaluate(written)
	}
	out := outcome{Result: r.totals.Finish()}
	index, purging := r.totals.Index(r.window)
	for _, e := range index {
		out.Index = append(out.Index, *e)
	}
	out.Purging = purging
	out.Changed = len(in.Found)+len(written)+len(out.Delete) > 0
	return out
}
