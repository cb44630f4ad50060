package segment

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
)

// Checksums that are joined equal those of the bytes, wherever in a block large payloads lie.
func TestLargePayloadsVerify(t *testing.T) {
	for _, summed := range []bool{false, true} {
		var es []entry.Entry
		var want []byte
		for i, size := range []int{spillFrom, 100, spillFrom - 1, spillFrom + 1, 5 * spillFrom, 100, 2 * spillFrom, 100, spillFrom} {
			e := batch(meta.LSN(i+1), meta.Offset(i), 1, 1, 1, size-kafkaHeader)
			if want = e.Append(want); summed {
				e.PayloadSum = crc.Sum(e.Payload)
			}
			es = append(es, e)
		}
		obj, ref := write(t, identity(1, meta.LSN(len(es)+1)), es, []byte("state"), Options{BlockSize: 4 * spillFrom})
		rep, err := Inspect(bytes.NewReader(obj), int64(len(obj)))
		if err != nil || len(rep.Faults) > 0 || len(rep.Index.Blocks) != 3 {
			t.Fatalf("summed %t: %+v, %v", summed, rep, err)
		}
		if !bytes.HasPrefix(obj[rep.Index.Blocks[0].At:], want) || ref.CRC != crc.Sum(obj) {
			t.Errorf("summed %t: other entries, or another checksum of the object", summed)
		}
	}
}
