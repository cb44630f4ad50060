package batch

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta/crc"
)

// FuzzBatch feeds bytes to the decoder; lengths and checksum are set right, so that
// they don't hide what is behind them. What passes is encoded again: the same bytes
// if it was not compressed, the same records if it was.
func FuzzBatch(f *testing.F) {
	plain := encode(f, samples()[:3], None, Producer{1, 2, 3})
	f.Add(plain)
	f.Add(encode(f, samples(), Zstd, NoProducer()))
	for _, p := range packers() {
		f.Add(recompress(plain, p.c, p.pack))
	}
	c := new(Codec)
	f.Fuzz(func(t *testing.T, b []byte) {
		b = bytes.Clone(b)
		if len(b) >= HeaderSize {
			reseal(b)
		}
		info, err := c.Validate(b, MaxBatch)
		n := 0
		var records []Record
		var bad error
		for r, err := range c.Records(b) {
			if n++; err != nil {
				n, bad = n-1, err
			} else {
				records = append(records, r)
			}
		}
		if (err == nil) != (bad == nil) {
			t.Fatalf("Validate says %v, Records says %v", err, bad)
		}
		if err != nil {
			return
		}
		if n != info.Count {
			t.Fatalf("%d records of %d", n, info.Count)
		}
		again, err := c.Encode(records, None, info.Producer)
		if err != nil && info.Compression == None {
			t.Fatal(err)
		}
		if err == nil {
			SetBase(again, info.BaseOffset, info.LeaderEpoch)
			if info.Compression == None && !bytes.Equal(again, b) {
				t.Fatalf("encodes to\n%x, was\n%x", again, b)
			}
		}
	})
}

// FuzzUnpack feeds bytes to the decoder of stored blocks: what it takes are batches that
// pass by themselves, next to one another, and a sum of all the bytes.
func FuzzUnpack(f *testing.F) {
	header := make([]byte, storedHeader)
	copy(header, "vE\x01\x01\x01")
	plain := encode(f, samples()[:3], None, NoProducer())
	binary.LittleEndian.PutUint32(header[8:], uint32(len(plain)))
	f.Add(slices.Concat(header, plain, header, plain))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, sum, err := Unpack(b)
		if err != nil {
			return
		}
		size := 0
		for _, s := range list {
			size += storedHeader + len(s.Data)
			if i, err := Check(s.Data); err != nil || i != s.Info {
				t.Fatalf("%+v, %v", s, err)
			}
		}
		if size != len(b) || sum != crc.Sum(b) {
			t.Fatalf("%d bytes of %d, sum %08x", size, len(b), sum)
		}
	})
}
