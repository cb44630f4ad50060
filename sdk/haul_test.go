package sdk

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const hauled = 8 // blocks

func hauledBlock(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, 9000+i) }

// trickle is a store that sends so many blocks, one a second, and then nothing.
type trickle int

func (n trickle) Do(q *http.Request) (*http.Response, error) {
	r, w := io.Pipe()
	context.AfterFunc(q.Context(), func() { w.CloseWithError(q.Context().Err()) })
	go func() {
		for i := range int(n) {
			time.Sleep(time.Second)
			_, _ = w.Write(hauledBlock(i))
		}
	}()
	return &http.Response{StatusCode: http.StatusPartialContent, Body: r}, nil
}

// Whenever the reader comes, and however slow it is, it gets each block that was sent, once and
// in order, and then an error if the store falls silent. The haul ends by itself.
func TestHaulIsHandedOverAtAnyBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		taken := map[bool]int{}
		for comes := time.Duration(0); comes <= (hauled+1)*time.Second; comes += time.Second / 2 {
			for sent := range hauled + 1 {
				for _, pause := range []time.Duration{0, time.Second, time.Hour} {
					taken[takeHaul(t, sent, comes, pause)]++
				}
			}
		}
		if len(taken) != 2 {
			t.Errorf("handed over: %v", taken)
		}
	})
}

func takeHaul(t *testing.T, sent int, comes, pause time.Duration) (taken bool) {
	h := &haul{http: trickle(sent), buffers: new(batch.Pool), silent: time.Minute, handed: make(chan struct{}), blocks: make(chan []byte, hauled)}
	for i := range hauled {
		n := len(hauledBlock(i))
		h.parts = append(h.parts, part{&varvev1.SegmentBlock{Length: uint32(n)}, uint64(n)})
	}
	go h.run(context.Background())
	time.Sleep(comes)
	for i := range min(sent+1, hauled) {
		b, err := h.block(i, nil)
		if (err != nil) != (i == sent) || err == nil && !bytes.Equal(b, hauledBlock(i)) {
			t.Fatalf("a reader that comes after %v and pauses %v, block %d of %d: %.4x, %v", comes, pause, i, sent, b, err)
		}
		h.buffers.Put(b)
		time.Sleep(pause)
	}
	if _, more := <-h.blocks; more {
		t.Fatal("a block is left")
	}
	return h.taken
}

// Ranges of the store begin at round numbers, wherever blocks do; the reader gets every record.
func TestBlocksThatLieInTwoRanges(t *testing.T) {
	const blocks, size = 20, 900_000
	for _, first := range []uint64{100, storeRange - 1, storeRange} {
		object, span := make([]byte, first), &varvev1.SegmentSpan{FirstByte: first}
		for i := range blocks {
			data, err := new(batch.Codec).Encode([]batch.Record{{Value: bytes.Repeat([]byte{byte(i)}, size)}}, batch.None, batch.NoProducer())
			if err != nil {
				t.Fatal(err)
			}
			batch.SetBase(data, int64(i), 1)
			block := slices.Concat(binary.LittleEndian.AppendUint32([]byte("vE\x01\x01\x01\x00\x00\x00"), uint32(len(data))), make([]byte, 44), data)
			object, span.Blocks = append(object, block...), append(span.Blocks, &varvev1.SegmentBlock{Length: uint32(len(block)), Crc32C: crc.Sum(block)})
		}
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(object))
		}))
		t.Cleanup(store.Close)
		span.Url = store.URL
		r := &reader{client: dial(t, newFake(t), quick()), o: &reading{reuse: true}, each: func(r *Record) error {
			if bytes.Count(r.Value, []byte{byte(r.Offset)}) != size {
				t.Errorf("from byte %d on: record %d has other bytes", first, r.Offset)
			}
			return nil
		}}
		for i, h := range r.client.hauls(nil, &varvev1.LocateSegmentsResponse{Spans: []*varvev1.SegmentSpan{span}}) {
			if i%2 == 0 {
				go h.run(t.Context())
			} else {
				h.run(t.Context()) // all of it is read ahead
			}
			if _, err := r.take(h); err != nil || i > 0 && h.first%storeRange != 0 || length(h.parts) > storeRange {
				t.Fatalf("the range of %d bytes at %d: %v", length(h.parts), h.first, err)
			}
		}
		if r.count != blocks {
			t.Errorf("from byte %d on: %d records of %d", first, r.count, blocks)
		}
	}
}
