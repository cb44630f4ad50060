package replica

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func TestGoldenStateAndNoteWithEarlierWriters(t *testing.T) {
	s := newState(1000)
	s.lsn = 9
	s.table.setWriters([]writer{{by("recent", 1, 2), 9}}, earlierWriters(nil).with(by("a", 0, 0)).with(by("b", 300, 1<<40)))
	note := entry.NotePayload{WithBatch: true, Writer: by("recent", 1, 3), KeepDisplaced: true}
	golden.File(t, 6, "earlier-writers.hex", fmt.Appendf(nil, "%s\n%x\n", hex.EncodeToString(s.appendNotes(nil)), note.AppendTo(nil)))

	decoded := State{point: point{lsn: 9}}
	d := entry.NewDecoder(s.appendNotes(nil))
	decoded.decodeNotes(d)
	if err := d.Finish("notes"); err != nil {
		t.Fatal(err)
	}
	if got, want := decoded.table.earlierWriters(), s.table.earlierWriters(); !bytes.Equal(got, want) {
		t.Errorf("decoded earlier writers = %x, want %x", got, want)
	}
	if got, err := entry.DecodeNote(note.AppendTo(nil)); err != nil || *got != note {
		t.Errorf("decoded note = %+v, %v; want %+v", got, err, note)
	}
}

func TestDisplacedWritersStayWithinTheSpaceOfAMark(t *testing.T) {
	var clients table
	const displaced = 100
	for i := range maxWriters + displaced {
		clients.storeWriter(writer{by(fmt.Sprint(i), uint64(i), 7), meta.LSN(i + 1)}, true)
	}
	expect := func(name string, want bool) {
		t.Helper()
		if _, _, size := clients.earlierWriters().find(entry.NewWriterID(name)); (size > 0) != want {
			t.Errorf("writer %s is among the earlier ones: %t, want %t", name, size > 0, want)
		}
	}
	if got, _, _ := clients.earlierWriters().find(entry.NewWriterID("50")); got != by("50", 50, 7) {
		t.Errorf("last request of writer 50 = %+v, want epoch 50 and sequence 7", got)
	}
	clients.storeWriter(writer{by("50", 50, 8), 5000}, true)
	expect("50", false)
	expect("0", true)

	clients.bytes = maxTableBytes - 25
	clients.fitEarlierWriters()
	expect("98", false)
	expect("99", true)
	expect("100", true)
}
