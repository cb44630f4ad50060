package snapshot

import (
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

func TestPackedMarksAreSmallAndFoundInOtherBatches(t *testing.T) {
	rows := make([]catalog.ShardRow, 3*streamsPerBatch)
	for i := range rows {
		rows[i].ID = meta.ShardID{Stream: meta.StreamName{Namespace: "users", Name: fmt.Sprintf("u%07d", i)}, Incarnation: meta.Incarnation(1<<50 + 1237*i)}
		if i%10 != 0 { // The others were created after the first pass.
			rows[i].Base = catalog.Base{Through: meta.LSN(i), Lineage: meta.NewLineage(1, 0), Mark: meta.LSN(i + 1), Next: 1}
		}
	}
	var p packedMarks
	size, earlier := 0, slices.DeleteFunc(slices.Clone(rows), func(row catalog.ShardRow) bool { return row.Base.IsZero() })
	for batch := range slices.Chunk(earlier, streamsPerBatch) {
		if err := p.add(batch); err != nil {
			t.Fatal(err)
		}
		size += len(p.batches[len(p.batches)-1].data)
	}
	if got := size / len(earlier); got > 16 {
		t.Errorf("a mark takes %d bytes, want at most 16", got)
	}
	for batch := range slices.Chunk(rows, 777) {
		bases, err := p.of(batch)
		for _, row := range batch {
			if err != nil || bases[row.ID] != row.Base {
				t.Fatalf("mark of %s = %+v with error %v, want %+v", row.ID, bases[row.ID], err, row.Base)
			}
		}
	}
}

func TestPinsAreReadFromThePartsThatCanHoldTheirStreams(t *testing.T) {
	parts := []tiering.SnapshotPart{{}, {First: "n/b/"}, {First: "n/d/"}, {First: "n/f/"}, {First: catalog.ProgressPlace}}
	for _, c := range []struct {
		places []string
		want   []int
	}{
		{nil, []int{1, 2, 3}},
		{[]string{"n/a/"}, nil},
		{[]string{"n/d/"}, []int{2}},
		{[]string{"n/d-1/", "n/d~1/"}, []int{1, 2}},
		{[]string{"n/c/", "z/z/"}, []int{1, 3}},
	} {
		var got []int
		for i := range parts {
			if mayHold(parts, i, c.places) {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("parts for %v = %v, want %v", c.places, got, c.want)
		}
	}
}
