package entry

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

var sampleNote = NotePayload{WithBatch: true, Close: true, Writer: Writer{NewWriterID("orders"), 1<<53 - 1, 7}, StreamSeq: "0042"}

func TestNoteMatchesItsGoldenFile(t *testing.T) {
	e := Entry{Header: Header{Kind: Note, Level: Level, Lineage: 1 << 32, Epoch: 2, LSN: 5, Offset: 400, Time: 1e15}, Payload: sampleNote.AppendTo(nil)}
	e, _, err := Decode(golden.File(t, 2, "entry-note.hex", e.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeNote(e.Payload); err != nil || *got != sampleNote || e.Kind != Note {
		t.Errorf("the %s entry decodes to %+v, %v, want %+v", e.Kind, got, err, sampleNote)
	}
}

func FuzzDecodeNote(f *testing.F) {
	whole := sampleNote.AppendTo(nil)
	f.Add(whole)
	f.Add(whole[:20])
	f.Add((&NotePayload{Close: true}).AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := DecodeNote(b); err == nil && (!bytes.Equal(p.AppendTo(nil), b) || p.Size() != len(b)) {
			t.Errorf("%x decodes to %+v, which encodes differently", b, p)
		}
	})
}
