package convert_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate/convert"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// legacy returns a message in a format from before Kafka 0.11.
func legacy(magic, codec int8, offset int64, value []byte) []byte {
	const lengthAt, checksumAt, magicAt = 8, 12, 16
	b := (&kmsg.MessageV0{Offset: offset, Attributes: codec, Value: value}).AppendTo(nil)
	if magic == 1 {
		b = (&kmsg.MessageV1{Offset: offset, Magic: 1, Attributes: codec, Timestamp: 1234, Value: value}).AppendTo(nil)
	}
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-checksumAt))
	binary.BigEndian.PutUint32(b[checksumAt:], crc32.ChecksumIEEE(b[magicAt:]))
	return b
}

func gzipped(t testing.TB, messages ...[]byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(slices.Concat(messages...)); err != nil || w.Close() != nil {
		t.Fatalf("compressing: %v", err)
	}
	return out.Bytes()
}

// describe returns the offset, the time and the value of each record in pieces.
func describe(t *testing.T, pieces []convert.Piece) (records []string) {
	var codec batch.Codec
	for _, piece := range pieces {
		if piece.Batch == nil {
			continue
		}
		for r, err := range codec.Records(piece.Batch) {
			if err != nil {
				t.Fatalf("reading the batch before offset %d: %v", piece.Next, err)
			}
			records = append(records, fmt.Sprint(r.Offset, " ", r.Time, " ", string(r.Value)))
		}
	}
	return records
}

func TestOldMessageFormats(t *testing.T) {
	const plain, compressed = 0, 1
	a, b, c := []byte("a"), []byte("b"), []byte("c")
	for name, test := range map[string]struct {
		fetched []byte
		from    int64
		want    []string
	}{
		"without a timestamp": {slices.Concat(legacy(0, plain, 5, a), legacy(0, plain, 7, b)), 5, []string{"5 -1 a", "7 -1 b"}},
		"with a timestamp":    {legacy(1, plain, 5, a), 5, []string{"5 1234 a"}},
		"wrapped, with absolute offsets": {
			legacy(0, compressed, 7, gzipped(t, legacy(0, plain, 5, a), legacy(0, plain, 7, b))), 5, []string{"5 -1 a", "7 -1 b"},
		},
		"wrapped, with relative offsets and a gap, from the middle": {
			legacy(1, compressed, 13, gzipped(t, legacy(1, plain, 0, a), legacy(1, plain, 1, b), legacy(1, plain, 3, c))), 11, []string{"11 1234 b", "13 1234 c"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			pieces, err := convert.New().Pieces(source.Fetched{Batches: test.fetched}, test.from, false)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(test.want, describe(t, pieces)); diff != "" {
				t.Errorf("records (-want +got):\n%s", diff)
			}
		})
	}
}

// The checksum is corrected, so that the changes reach the decoder.
func FuzzPiecesOnlyMoveForward(f *testing.F) {
	const checksumAt, attributesAt = 17, 21
	var codec batch.Codec
	for _, compression := range []batch.Compression{batch.None, batch.Zstd} {
		b, err := codec.Encode(slices.Repeat([]batch.Record{{Value: bytes.Repeat([]byte("value"), 20)}}, 5), compression, batch.NoProducer())
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, uint8(2), true)
	}
	f.Add(legacy(1, 1, 3, gzipped(f, legacy(1, 0, 0, nil))), uint8(0), false)
	converter := convert.New()
	f.Fuzz(func(t *testing.T, fetched []byte, from uint8, small bool) {
		if fetched = bytes.Clone(fetched); len(fetched) > attributesAt && fetched[checksumAt-1] == 2 {
			binary.BigEndian.PutUint32(fetched[checksumAt:], crc.Sum(fetched[attributesAt:]))
		}
		pieces, _ := converter.Pieces(source.Fetched{Batches: fetched}, int64(from), small) // The pieces before an error count too.
		next := int64(from)
		for _, piece := range pieces {
			if piece.Next <= next {
				t.Fatalf("a piece ends at offset %d, after one that ends at %d", piece.Next, next)
			}
			next = piece.Next
		}
	})
}
