package wal

import (
	"testing"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func TestALargeTailIsCopiedForwardOnlyOnceItIsOld(t *testing.T) {
	o := testOptions(vfstest.NewMem(1))
	o.FileSize, o.Budget = 8*tinyTails, 16*8*tinyTails
	r := open(t, o)
	r.must(r.makeFiles())
	stays, goes := r.bind(1), r.bind(2)
	r.add(stays, 3, tinyTails/2)
	copiedAt := func(end int64) bool {
		for int64(r.log.Status().End) < end {
			r.add(goes, 1, tinyTails)
		}
		_, all := r.log.Bounds(goes)
		r.log.Drop(goes, all)
		before := r.log.Status().End
		r.must(r.checkpoint())
		return r.log.Status().End-before > tinyTails
	}
	if copiedAt(2 * o.FileSize) {
		t.Error("it was copied out of a young file")
	}
	if !copiedAt(2*o.FileSize + o.Budget/4) {
		t.Error("it holds on to an old file")
	}
}
