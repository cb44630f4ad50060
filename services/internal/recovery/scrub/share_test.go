package scrub

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

func shareOfDay(day meta.Micros, pieces int, size int64) []tiering.Piece {
	s := &share{after: day * oneDay, until: (day + 1) * oneDay}
	for i := range pieces {
		s.offer(tiering.Piece{Segment: &meta.SegmentRef{FirstOffset: meta.Offset(i), Size: size}})
	}
	return s.withinBudget()
}

func TestEachPieceIsReadOnceInACycle(t *testing.T) {
	const pieces = 900
	reads := map[meta.Offset]int{}
	for day := range meta.Micros(30) {
		due := shareOfDay(20_000+day, pieces, 1<<20)
		if len(due) > 2*pieces/30 {
			t.Errorf("day %d reads %d of %d pieces, want about a thirtieth", day, len(due), pieces)
		}
		for _, p := range due {
			reads[p.First()]++
		}
	}
	for first := range meta.Offset(pieces) {
		if reads[first] != 1 {
			t.Errorf("piece %d was read %d times in 30 days, want once", first, reads[first])
		}
	}
}

func TestADayReadsNoMoreThanItsBudget(t *testing.T) {
	const size = 1 << 30
	if due := shareOfDay(20_000, 3000, size); len(due) != dailyReadBytes/size {
		t.Errorf("a day reads %d pieces of 1 GiB, want %d", len(due), dailyReadBytes/size)
	}
}
