package entry

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

func TestEvictionMatchesItsGoldenFile(t *testing.T) {
	want := EvictPayload{Producers: 9374, Bytes: 3 << 20}
	e := Entry{Header: Header{Kind: Evict, Level: Level, Lineage: 1 << 32, Epoch: 2, LSN: 5, Offset: 400, Time: 1e15}, Payload: want.AppendTo(nil)}
	e, _, err := Decode(golden.File(t, 2, "entry-evict.hex", e.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeEvict(e.Payload); err != nil || got != want || e.Kind != Evict {
		t.Errorf("the %s entry decodes to %+v, %v, want %+v", e.Kind, got, err, want)
	}
}

func FuzzDecodeEvict(f *testing.F) {
	f.Add([]byte("12345678"))
	f.Add([]byte("1234567"))
	f.Add([]byte("123456789"))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodeEvict(b)
		if (err == nil) != (len(b) == EvictSize) || err == nil && !bytes.Equal(p.AppendTo(nil), b) {
			t.Errorf("%x decodes to %+v, %v", b, p, err)
		}
	})
}

func TestGoldenEvictionThatNotesItsTime(t *testing.T) {
	want := EvictPayload{Producers: 3, Bytes: 4096, NoteTime: true}
	got, err := DecodeEvict(golden.File(t, 4, "evict-note-time.hex", want.AppendTo(nil)))
	if err != nil {
		t.Fatal(err)
	}
	if got != want {
		t.Errorf("payload = %+v, want %+v", got, want)
	}
}
