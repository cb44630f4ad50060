package recompress

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
)

// sample returns an uncompressed batch that spans several blocks of every codec.
func sample(t *testing.T) []byte {
	r := rand.New(rand.NewPCG(1, 2))
	records := make([]batch.Record, 2000)
	for i := range records {
		records[i] = batch.Record{
			Time: 1e12 + r.Int64N(1000), Value: fmt.Appendf(nil, `{"user": %d, "url": "https://shop.example/products/%d"}`, r.IntN(1000), r.IntN(50)),
			Headers: []batch.Header{{Key: "trace", Value: []byte("on")}},
		}
	}
	records[7].Key, records[7].Value = []byte("deleted"), nil
	data, err := new(batch.Codec).Encode(records, batch.None, batch.Producer{ID: 5, Epoch: 2, Sequence: 70})
	if err != nil {
		t.Fatal(err)
	}
	batch.SetBase(data, 100, 3)
	return data
}

func TestEveryPairOfCodecsKeepsTheBatch(t *testing.T) {
	var c Compressor
	var codec batch.Codec
	plain := sample(t)
	convert := func(data []byte, to batch.Compression) []byte {
		out, err := c.Recompress(&codec, data, Target{Compression: to})
		if err != nil {
			t.Fatal(err)
		}
		if info, err := codec.ValidateAppend(out, 0); err != nil || info.Compression != to {
			t.Fatalf("the batch has compression %s (error %v), want a valid one with %s", info.Compression, err, to)
		}
		return out
	}
	for from := range batch.Zstd + 1 {
		for to := range batch.Zstd + 1 {
			if got := convert(convert(convert(plain, from), to), batch.None); !bytes.Equal(got, plain) {
				t.Errorf("the batch has changed on its way from %s to %s", from, to)
			}
		}
	}
}

func TestAHigherLevelGivesASmallerBatch(t *testing.T) {
	var c Compressor
	var codec batch.Codec
	plain := sample(t)
	for compression, levels := range map[batch.Compression][]int{batch.Gzip: {1, 9}, batch.LZ4: {9, 17}, batch.Zstd: {-131072, 22}} {
		previous := len(plain)
		for _, level := range levels {
			out, err := c.Recompress(&codec, plain, Target{compression, level})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := codec.ValidateAppend(out, 0); err != nil || len(out) >= previous {
				t.Errorf("%s at level %d gives %d bytes (error %v), want a valid batch below %d", compression, level, len(out), err, previous)
			}
			previous = len(out)
		}
	}
}
