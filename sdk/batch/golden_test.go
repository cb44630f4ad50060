package batch

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
)

// The bytes of level 1, for ever. Compressed batches are golden for reading only:
// another release of the compressor may pack them otherwise.
// Rows: U3
func TestGolden(t *testing.T) {
	records := samples()[:3]
	for name, b := range map[string][]byte{
		"plain":    encode(t, records, None, NoProducer()),
		"producer": encode(t, records, None, Producer{ID: 1 << 60, Epoch: 3, Sequence: 9}),
		"zstd":     encode(t, []Record{{Value: bytes.Repeat([]byte("abcd"), 100), Time: 1}}, Zstd, NoProducer()),
	} {
		SetBase(b, 0x0102030405060708, 5)
		written := b
		if name == "zstd" {
			written = nil
		}
		kept := golden.File(t, 1, name+".hex", written)
		info, err := new(Codec).Validate(kept, 0)
		if err != nil {
			t.Fatal(name, err)
		}
		again := encode(t, collect(t, kept), None, info.Producer)
		plain := encode(t, collect(t, b), None, info.Producer)
		if !bytes.Equal(again, plain) {
			t.Errorf("%s reads otherwise than before", name)
		}
	}
}
