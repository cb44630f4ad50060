package compaction

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"testing"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
)

// A Kafka client that writes gzip may be unable to read zstd.
func TestThePartOfAGzipBatchIsNotCompressedWithZstd(t *testing.T) {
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
	_, err = split(&codec, entry.Entry{Payload: data}, func(r *batch.View) bool { return r.Offset == 1 }, func(e entry.Entry) bool {
		part = e.Payload
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := batch.Check(part); err != nil || info.BaseOffset != 1 || info.Compression != batch.None {
		t.Errorf("surviving part = %+v, %v, want an uncompressed batch at offset 1", info, err)
	}
}
