package node

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/api/health"
)

// catchUpTimeout bounds one look at the other brokers.
const catchUpTimeout = 10 * time.Second

// catchUp makes /healthz?catch-up=LIMIT fail after a start until the broker's replicas have caught up,
// for at most that long. It is a parameter so that the same probe works on releases without it.
type catchUp struct {
	monitor *atomic.Pointer[health.Monitor]

	mu           sync.Mutex // One probe asks the other brokers at a time.
	began, asked time.Time
	behind       error
}

func (c *catchUp) before(healthz http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if text := r.URL.Query().Get("catch-up"); text != "" {
			limit, err := time.ParseDuration(text)
			if err != nil {
				http.Error(w, "catch-up is not a duration such as 10m", http.StatusBadRequest)
				return
			}
			if err := c.check(r.Context(), limit); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
		}
		healthz.ServeHTTP(w, r)
	}
}

func (c *catchUp) check(ctx context.Context, limit time.Duration) error {
	monitor := c.monitor.Load()
	if monitor == nil {
		return errors.New("the broker is starting: /readyz says what it waits for")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	first := c.began.IsZero()
	if first {
		c.began = time.Now()
	}
	if first || c.behind != nil && time.Since(c.asked) >= time.Second && time.Since(c.began) < limit {
		// The answer serves the next probe if this one gives up first.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), catchUpTimeout)
		defer cancel()
		c.behind, c.asked = monitor.CaughtUp(ctx), time.Now()
	}
	if time.Since(c.began) >= limit {
		return nil
	}
	return c.behind
}
