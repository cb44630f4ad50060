package sdk

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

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
					taken[takeHaul(t, true, sent, comes, pause)]++
					taken[takeHaul(t, false, sent, comes, pause)]++
				}
			}
		}
		if len(taken) != 2 {
			t.Errorf("handed over: %v", taken)
		}
	})
}

func takeHaul(t *testing.T, store bool, sent int, comes, pause time.Duration) (taken bool) {
	h := &haul{http: trickle(sent), store: store, buffers: new(batch.Pool), silent: time.Minute, handed: make(chan struct{}), blocks: make(chan []byte, hauled)}
	for i := range hauled {
		h.parts = append(h.parts, &varvev1.SegmentBlock{Length: uint32(len(hauledBlock(i)))})
	}
	go h.run(context.Background())
	time.Sleep(comes)
	for i := range min(sent+1, hauled) {
		b, err := h.block(i)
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
