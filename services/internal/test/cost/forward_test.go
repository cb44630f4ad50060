//go:build cost

package cost_test

import (
	"fmt"
	"net/http"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func forwardOperations() []operation {
	return []operation{
		{"forward-concurrent", "record from one of 40 HTTP writers on a follower", 2000, forwardConcurrently},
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

func forwardCheckTail(w *world) {
	follower := w.Leader(w.createStream()).Others()[0]
	w.repeat(func() {
		_, err := follower.Client.Streams.CheckTail(w.ctx, &varvev1.CheckTailRequest{Stream: stream})
		w.Must(err)
	})
}
