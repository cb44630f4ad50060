package durable

import (
	"context"
	"slices"
	"time"
)

// Writers are one client for each stream. Their connections stay open between runs, until Close.
type Writers struct{ pool }

// NewWriters returns writers that connect with their first append. The streams must exist.
func (s *Streams) NewWriters() *Writers { return &Writers{s.newPool(s.Len())} }

// Run has each writer append one record after another for a duration, and at least one record.
// It returns the sorted times that the appends took, with their redirects and retries.
func (w *Writers) Run(ctx context.Context, duration time.Duration) ([]time.Duration, error) {
	byStream := make([][]time.Duration, w.streams.Len())
	end := time.Now().Add(duration)
	err := w.eachClient(ctx, func(ctx context.Context, c *client, stream int) error {
		for {
			sent := time.Now()
			if err := w.streams.appendNext(ctx, c, stream); err != nil {
				return err
			}
			answered := time.Now()
			byStream[stream] = append(byStream[stream], answered.Sub(sent))
			if answered.After(end) {
				return nil
			}
		}
	})
	latencies := slices.Concat(byStream...)
	slices.Sort(latencies)
	return latencies, err
}
