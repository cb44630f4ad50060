package participant

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func marker(op Op, producer int64, number, at uint64) *Entry {
	return &Entry{Marker: Marker{Op: op, Producer: Producer{ID: producer}, Number: entry.Stamp{Generation: number}, At: entry.Stamp{Generation: at}}}
}

// aborts returns the state after n transactions of producer 1, each with one record.
func aborts(n uint64) (s *State) {
	for i := range n {
		at := meta.Offset(i)
		s = s.With(marker(Begin, 1, 2*i+1, 2*i+1), 1, at).WithBatch(1, at, at+1).With(marker(Abort, 1, 2*i+1, 2*i+2), 1, at+1)
	}
	return s
}

// Rows: X2
func TestALateBeginIsRefusedAfterItsEndIsForgotten(t *testing.T) {
	s := aborts(100)
	for number := uint64(1); number < 200; number += 2 {
		if err := s.Admit(marker(Begin, 1, number, number).Marker); !errors.Is(err, ErrNotOpen) || s.Changes(marker(Abort, 1, number, number+1).Marker) {
			t.Fatalf("transaction %d: a late begin gets %v, want ErrNotOpen and no effect of a late end", number, err)
		}
	}
	if err := s.Admit(marker(Begin, 2, 0, 200).Marker); err != nil {
		t.Errorf("an old transaction that is still open cannot begin: %v", err)
	}
}

// Rows: X11
func TestRangesOutliveASpillAndEndWithTheirRecords(t *testing.T) {
	s := aborts(ChunkRanges + 5)
	want, _ := s.Aborted(1000, 2000, nil)
	value, spill := s.NextSpill(ChunkRanges)
	s = s.With(spill, 1, 0).With(spill, 1, 0).Trimmed(1000)
	load := func(c Chunk) (Ranges, error) { return c.Decode(value) }
	got, err := s.Aborted(1000, 2000, load)
	if slices.SortFunc(got, func(a, b Range) int { return int(a.First) - int(b.First) }); err != nil || !slices.Equal(got, want) || s.SpillDue() {
		t.Errorf("ranges = %v, %v, want %v", got, err, want)
	}
	value[9] ^= 1
	if _, err := s.Aborted(1000, 1001, load); !errors.Is(err, meta.ErrCorrupt) {
		t.Errorf("a damaged chunk gives %v, want ErrCorrupt", err)
	}
	if s = s.Trimmed(ChunkRanges); s.HasChunks() || s.Forgotten() != ChunkRanges || s.Clean(ChunkRanges, ChunkRanges+1) {
		t.Errorf("state = %+v, want only the last five ranges", s)
	}
}

func FuzzState(f *testing.F) {
	position := marker(Position, 2, 9, 9)
	position.Position = &entry.GroupPayload{Group: "g"}
	f.Add(aborts(2).With(marker(Begin, 2, 9, 9), 1, 2).With(position, 1, 2).AppendTo(nil), position.AppendTo(nil))
	f.Fuzz(func(t *testing.T, state, payload []byte) {
		d, next := entry.NewDecoder(state), entry.NewDecoder(payload)
		s, e := TakeState(d, 100), TakeEntry(next)
		if d.Finish("state") != nil || next.Finish("entry") != nil {
			return
		}
		if !bytes.Equal(s.AppendTo(nil), state) || !bytes.Equal(e.AppendTo(nil), payload) {
			t.Fatal("encoding gives other bytes")
		}
		if after := s.With(e, 1, 100); e.Ends() && after.Bytes() > s.Bytes() {
			t.Fatal("an end marker has made the state larger")
		}
	})
}
