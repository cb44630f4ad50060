package wal

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// The padding between such a group and the next one is empty, or shorter than the header of a frame.
func TestGroupThatEndsWithItsBlockIsNoDamage(t *testing.T) {
	mem := vfstest.NewMem(1)
	r := open(t, testOptions(mem))
	n := r.bind(1)
	for size := frame.Block - 140; size < frame.Block-100; size++ {
		r.add(n, 1, size)
	}
	r.add(n, 1, 1)
	r.log.Kill()
	endsWithBlock := func(f Fact) bool { return (f.Offset+f.Bytes)%frame.Block == 0 }
	if !slices.ContainsFunc(facts(t, mem, FactFrame), endsWithBlock) {
		t.Fatal("no frame ends at the end of a block, want one that does")
	}
	if damage := facts(t, mem, FactDamage); len(damage) > 0 {
		t.Errorf("an intact log has the damage %v, want none", damage)
	}
}
