package server_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// tally is a counter that a test can read.
type tally struct {
	prometheus.Counter
	n int
}

func (c *tally) Inc() { c.n++ }

func TestRetry(t *testing.T) {
	moved, down, lost := &meta.NotLeader{Leader: "b"}, meta.ErrUnavailable, meta.ErrUnknown
	deposed := api.OutcomeUnknown(moved)
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		for _, test := range []struct {
			name     string
			effect   api.Effect
			patience time.Duration
			results  []error // Of every attempt that must be made.
			unknown  bool
		}{
			{"success", api.NotIdempotent, time.Minute, []error{nil}, false},
			{"an outage is awaited", api.NotIdempotent, time.Minute, []error{moved, down, &meta.NoQuorum{}, moved, nil}, false},
			{"a refusal is final", api.Idempotent, time.Minute, []error{down, meta.ErrFenced}, false},
			{"a quota is no outage", api.ReadOnly, time.Minute, []error{&meta.Throttled{}}, false},
			{"a lost answer is final", api.NotIdempotent, time.Minute, []error{down, lost}, true},
			{"a redirect after the write is final", api.NotIdempotent, time.Minute, []error{deposed}, true},
			{"an idempotent call goes on", api.Idempotent, time.Minute, []error{deposed, lost, nil}, false},
			{"a change remembers a lost answer", api.Idempotent, time.Minute, []error{lost, meta.ErrDeleted}, true},
			{"a read forgets a lost answer", api.ReadOnly, time.Minute, []error{lost, meta.ErrDeleted}, false},
			{"two redirects need no patience", api.NotIdempotent, 0, []error{moved, moved, moved}, false},
			{"an outage needs patience", api.ReadOnly, 0, []error{down}, false},
			{"the patience ends", api.ReadOnly, time.Second, slices.Repeat([]error{down}, 9), false},
		} {
			attempts, retries := 0, new(tally)
			policy := api.RetryPolicy{Effect: test.effect, Patience: test.patience, Retries: retries}
			err := c.Any().API.Retry(t.Context(), policy, func() error {
				attempts++
				return test.results[min(attempts, len(test.results))-1]
			})
			if want := len(test.results); attempts != want || retries.n != want-1 {
				t.Errorf("%s: %d attempts and %d counted retries, want %d and %d", test.name, attempts, retries.n, want, want-1)
			}
			if want := test.results[len(test.results)-1]; !errors.Is(err, want) || api.IsOutcomeUnknown(err) != test.unknown {
				t.Errorf("%s: error = %v, unknown = %t; want %v, %t", test.name, err, api.IsOutcomeUnknown(err), want, test.unknown)
			}
		}
	})
}

func TestRetryEndsWithItsRequestOrItsServer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		s := c.Any().API
		wantNoRetry := func(ctx context.Context, failure error) {
			t.Helper()
			retries := new(tally)
			err := s.Retry(ctx, api.RetryPolicy{Patience: time.Minute, Retries: retries}, func() error { return failure })
			if !errors.Is(err, failure) || retries.n != 0 {
				t.Errorf("error = %v after %d retries, want %v after none", err, retries.n, failure)
			}
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		wantNoRetry(canceled, &meta.NotLeader{Leader: "b"})
		s.Drain()
		wantNoRetry(t.Context(), meta.ErrUnavailable)
	})
}

func TestAQueueFollowsAChangeOfLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		n, id := c.Nodes[0], c.Create("a/b", 1)[0]
		c.Append(id, "one", "two")
		for _, leader := range c.Nodes[1:] { // The second call finds the first leader in the cache.
			c.Lead(leader, id)
			synctest.Wait()
			request := queueapi.ReceiveRequest{QueueRef: queueapi.QueueRef{Stream: api.StreamRef{Name: "a/b"}, Group: "q"}}
			if got, err := n.API.Queues.Receive(t.Context(), api.Caller{}, request); err != nil || len(got.Deliveries) != 1 {
				t.Fatalf("receiving from broker %s: %+v, %v; want one record", leader.ID, got, err)
			}
		}
		if n.Scrape()[`varve_shard_call_retries_total{caller="queue"}`] == 0 {
			t.Error("no retry was counted, want at least one")
		}
	})
}
