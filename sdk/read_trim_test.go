package sdk

import (
	"testing"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The server skips to the new start if a trim overtakes a session that began at the start, or that clamps.
func TestATrimDuringASessionIsNotCorruption(t *testing.T) {
	c, err := Dial("localhost:1")
	if err != nil {
		t.Fatal(err)
	}
	data, err := new(batch.Codec).Encode([]batch.Record{{Value: []byte("x")}}, batch.None, batch.NoProducer())
	if err != nil {
		t.Fatal(err)
	}
	batch.SetBase(data, 5, 1)
	page := &varvev1.ReadResponse{StartOffset: 5, Offset: 5, NextOffset: 6, Batches: []*varvev1.StoredBatch{{BaseOffset: 5, Count: 1, Data: data}}}
	after := func(bytes uint64) *reader {
		return &reader{client: c, o: &reading{stream: "ns/s"}, resolved: true, next: 2, bytes: bytes, each: func(*Record) error { return nil }}
	}
	r := after(0)
	if _, err := r.page(page); err != nil || r.count != 1 {
		t.Errorf("a reader without a record got %d (error %v), want the one at the new start", r.count, err)
	}
	r = after(100)
	if done, err := r.page(page); done || err == nil || !errorOf("read", err).Retryable || r.next != 2 {
		t.Errorf("a reader with records is at offset %d (error %v), want a new session at offset 2", r.next, err)
	}
}
