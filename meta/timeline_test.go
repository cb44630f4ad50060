package meta

import (
	"slices"
	"testing"
)

// modelHistory keeps every record of a lineage, as the lineage that appended it.
type modelHistory struct {
	Timeline
	records []Lineage
	parent  *modelHistory
}

func (h *modelHistory) common(other *modelHistory) (n Offset) {
	for int(n) < min(len(h.records), len(other.records)) && h.records[n] == other.records[n] {
		n++
	}
	return n
}

func (h *modelHistory) descendsFrom(other *modelHistory) bool {
	return h != nil && (h == other || h.parent.descendsFrom(other))
}

// Each of up to four restores continues any earlier history at any offset, with or without knowing the latest one.
func TestTimelinesAgreeWithTheirRecords(t *testing.T) {
	var extend func(all []*modelHistory)
	extend = func(all []*modelHistory) {
		lineage, latest := NewLineage(uint32(len(all)+1), 0), all[len(all)-1]
		for _, parent := range all {
			for cut := range len(parent.records) + 1 {
				for _, replaced := range [][]Timeline{nil, {latest.Timeline}} {
					h := &modelHistory{parent.Branch(lineage, 1, Offset(cut), replaced...), append(slices.Clone(parent.records[:cut]), lineage, lineage), parent}
					if got, _ := h.Parent(lineage); got != (Fork{Lineage: parent.Lineage, Next: Offset(cut), Mark: 1}) {
						t.Fatalf("parent of %v = %v, want lineage %d at offset %d", h.Timeline, got, parent.Lineage, cut)
					}
					for _, other := range all {
						_, told := latest.Find(other.Lineage)
						h.compare(t, other, told && replaced != nil)
					}
					if len(all) < 4 {
						extend(append(slices.Clip(all), h))
					}
				}
			}
		}
	}
	first := NewLineage(1, 0)
	extend([]*modelHistory{{Timeline: Timeline{Lineage: first}, records: []Lineage{first, first}}})
}

func (h *modelHistory) compare(t *testing.T, other *modelHistory, replaced bool) {
	want, ancestor := h.common(other), h.descendsFrom(other)
	if got, back := h.Shared(other.Timeline), other.Shared(h.Timeline); got != want || back != want {
		t.Fatalf("%v and %v share %d and %d records, want %d", h.Timeline, other.Timeline, got, back, want)
	}
	// A discarded branch may be known to share less than it does.
	fork, known := h.Find(other.Lineage)
	if !known && (ancestor || replaced) || known && (fork.Discarded == ancestor || fork.Next > want || ancestor && fork.Next != want) {
		t.Fatalf("fork of %v from %d = %v, %t; want offset %d, ancestor %t", h.Timeline, other.Lineage, fork, known, want, ancestor)
	}
	if !ancestor {
		want = 0
	}
	if got := h.Bound(other.Lineage); got != want {
		t.Fatalf("bound of %d in %v = %d, want %d", other.Lineage, h.Timeline, got, want)
	}
}

func TestOnlyARestoreBoundsALineage(t *testing.T) {
	first := NewLineage(1, 0)
	abandoned := Timeline{Lineage: first}.Branch(first+1, 0, 5)
	if got := abandoned.Bound(first); got != MaxOffset {
		t.Errorf("bound after an abandon = %d, want none", got)
	}
	if got := abandoned.Branch(NewLineage(2, 0), 1, 9).Bound(first); got != 9 {
		t.Errorf("bound after a restore at offset 9 = %d, want 9", got)
	}
}
