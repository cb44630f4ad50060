package entry

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func sliceMark() MarkPayload {
	return MarkPayload{
		Start: 5, End: 90, Parent: 6, StartOffset: 100, Level: 1, Row: []byte("row"), State: []byte("state"),
		Slice: &Slice{FirstOffset: 120, NextOffset: 400, ParentLineage: 1<<32 | 1, ManifestLineage: 1 << 32, ManifestMark: 3},
	}
}

func TestSliceMarkMatchesItsGoldenFile(t *testing.T) {
	want := sliceMark()
	e := Entry{Header: Header{Kind: Mark, Level: Level, Lineage: 1<<32 | 1, Epoch: 2, LSN: 91, Offset: 400, Time: 1e15}, Payload: want.Encode()}
	e, _, err := Decode(golden.File(t, 2, "entry-mark-slice.hex", e.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeMark(e.Payload); err != nil || !reflect.DeepEqual(got, want) || got.NextOffset() != 400 {
		t.Errorf("the mark decodes to %+v, %v, want %+v", got, err, want)
	}
}

func TestConfirmationWithADueSliceMatchesItsGoldenFile(t *testing.T) {
	want := ConfirmPayload{Mark: 91, SliceDue: true}
	e := Entry{Header: Header{Kind: Confirm, Level: Level, Lineage: 1<<32 | 1, Epoch: 2, LSN: 92, Offset: 400, Time: 1e15}, Payload: want.Encode()}
	e, _, err := Decode(golden.File(t, 2, "entry-confirm-slice-due.hex", e.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeConfirm(e.Payload); err != nil || got != want {
		t.Errorf("the confirmation decodes to %+v, %v, want %+v", got, err, want)
	}
}

func TestInconsistentSliceMarksAreRefused(t *testing.T) {
	for name, change := range map[string]func(*MarkPayload){
		"LSNs that go back":             func(p *MarkPayload) { p.End = 4 },
		"offsets that go back":          func(p *MarkPayload) { p.Slice.NextOffset = 119 },
		"an offset above the largest":   func(p *MarkPayload) { p.Slice.NextOffset = meta.MaxOffset + 1 },
		"a start beyond the end":        func(p *MarkPayload) { p.StartOffset = 401 },
		"records without entries":       func(p *MarkPayload) { p.End = p.Start },
		"a manifest of a later lineage": func(p *MarkPayload) { p.Slice.ManifestLineage = 2 << 32 },
		"a manifest without a parent":   func(p *MarkPayload) { p.Parent = 0 },
	} {
		p := sliceMark()
		change(&p)
		if _, err := DecodeMark(p.Encode()); !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("%s: error = %v, want ErrCorrupt", name, err)
		}
	}
}

func FuzzDecodeConfirm(f *testing.F) {
	f.Add(ConfirmPayload{Mark: 91, SliceDue: true}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := DecodeConfirm(b); err == nil && !bytes.Equal(p.Encode(), b) {
			t.Errorf("%+v does not encode to the bytes that it was decoded from", p)
		}
	})
}

func FuzzDecodeSliceMark(f *testing.F) {
	f.Add(sliceMark().Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := DecodeMark(b); err == nil && !bytes.Equal(p.Encode(), b) {
			t.Errorf("%+v does not encode to the bytes that it was decoded from", p)
		}
	})
}
