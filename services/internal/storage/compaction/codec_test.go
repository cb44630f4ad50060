package compaction

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/recompress"
)

// A Kafka client that writes gzip may be unable to read zstd, and an uncompressed part would count more towards a retention by size.
func TestThePartOfAGzipBatchKeepsItsCodec(t *testing.T) {
	var codec batch.Codec
	plain, err := codec.Encode([]batch.Record{{Value: []byte("replaced")}, {Value: make([]byte, 4*minCompressed)}}, batch.None, batch.NoProducer())
	if err != nil {
		t.Fatal(err)
	}
	packed := bytes.NewBuffer(bytes.Clone(plain[:batch.HeaderSize]))
	w := gzip.NewWriter(packed)
	if _, err := w.Write(plain[batch.HeaderSize:]); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	data := packed.Bytes()
	binary.BigEndian.PutUint32(data[8:], uint32(len(data)-12))
	binary.BigEndian.PutUint16(data[21:], uint16(batch.Gzip))

	var part []byte
	_, err = split(&codec, new(recompress.Compressor), entry.Entry{Payload: data}, func(r *batch.View) bool { return r.Offset == 1 }, func(e entry.Entry) bool {
		part = e.Payload
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := batch.Check(part); err != nil || info.BaseOffset != 1 || info.Compression != batch.Gzip {
		t.Errorf("surviving part = %+v, %v, want a gzip batch at offset 1", info, err)
	}
}

// Release 1d48396 stored LZ4 frames without verifying their checksums.
func TestBatchesWithAWrongLZ4ChecksumAreCompacted(t *testing.T) {
	s := newShard(t, new(batch.Codec))
	s.repack = func(plain []byte) []byte {
		raw := plain[batch.HeaderSize:]
		head := binary.LittleEndian.AppendUint32([]byte{0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0}, 1<<31|uint32(len(raw)))
		b := slices.Concat(plain[:batch.HeaderSize], head, raw, make([]byte, 4))
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		binary.BigEndian.PutUint16(b[21:], uint16(batch.LZ4))
		batch.SetProducer(b, batch.NoProducer())
		return b
	}
	a, b := batch.Record{Key: []byte("a"), Value: []byte("1")}, batch.Record{Key: []byte("b"), Value: []byte("2")}
	s.archive(batch.None, []batch.Record{a, b}, []batch.Record{a}) // The first batch is split, and the second is copied.
	s.now += 60 * second
	s.must(s.compact())
	s.want(1, 2)
}
