//go:build cost

package cost_test

import (
	"fmt"
	"net/http"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func forwardOperations() []operation {
	return []operation{
		{"forward-concurrent", "record from one of 40 HTTP writers on a follower", 2000, forwardConcurrently},
		{"forward-occasional", "record sent to a follower of one of 100 streams", 500, forwardOccasionally},
		{"forward-tail", "request for the tail sent to a follower", 500, forwardCheckTail},
	}
}

// forwardConcurrently sends 5,000 single records a second, each writer on its own connection.
func forwardConcurrently(w *world) {
	const writers, gap = 40, 200 * time.Microsecond
	follower := w.Leader(w.createStream()).Others()[0]
	header, body := http.Header{"Content-Type": {"application/json"}}, []byte(value)
	posts := make([]func() error, writers)
	for i := range posts {
		client := follower.ClientWith("")
		posts[i] = func() error {
			response, answer, err := client.Do(w.ctx, http.MethodPost, "/v1/stream/"+topic, header, body)
			if err == nil && response.StatusCode != http.StatusNoContent {
				return fmt.Errorf("status of POST = %d (%s), want 204", response.StatusCode, answer)
			}
			return err
		}
	}
	w.quiesce()
	w.together(writers, func(i int) error { return posts[i]() })
	w.measure(func() {
		began := time.Now()
		w.together(writers, func(i int) error {
			for record := i; record < w.units; record += writers {
				time.Sleep(time.Until(began.Add(time.Duration(record) * gap)))
				if err := posts[i](); err != nil {
					return err
				}
			}
			return nil
		})
	})
	w.wantRecords(writers + w.units)
}

// forwardOccasionally appends to each stream about once a second, which is too seldom for a cached leader.
func forwardOccasionally(w *world) {
	ids := w.smallStreams(100)
	followers := make([]*nodetest.Node, len(ids))
	for i, id := range ids {
		followers[i] = w.Leader(id).Others()[0]
	}
	header, next := http.Header{"Content-Type": {"application/json"}}, 0
	w.repeat(func() {
		i := next % len(ids)
		next++
		response, answer, err := followers[i].Client.Do(w.ctx, http.MethodPost, "/v1/stream/"+ids[i].Stream.Name, header, []byte(value))
		w.Must(err)
		if response.StatusCode != http.StatusNoContent {
			w.T.Fatalf("status of POST = %d (%s), want 204", response.StatusCode, answer)
		}
		time.Sleep(10 * time.Millisecond)
	})
}

func forwardCheckTail(w *world) {
	follower := w.Leader(w.createStream()).Others()[0]
	w.repeat(func() {
		_, err := follower.Client.Streams.CheckTail(w.ctx, &varvev1.CheckTailRequest{Stream: stream})
		w.Must(err)
	})
}
