package s3

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/varve-io/varve/tiering/internal/stall"
)

const (
	// An HTTP/2 connection that has received nothing for pingAfter is closed unless it answers a ping within
	// pingTimeout. Together they are below the default RequestTimeout, so that a retry gets a new connection.
	pingAfter, pingTimeout = 4 * time.Second, 8 * time.Second
	// largeTransfer is the size from which the time of a request depends on the bandwidth.
	largeTransfer = 64 << 10
)

// patience returns how long consecutive attempts to store so many bytes may be without progress.
//
// A proxy that has buffered an upload, or a store that is writing it, looks the same as a connection that has
// swallowed it. The first limit is for the dead connection, and the later ones are for the slow store.
func (o Options) patience(size int64) []time.Duration {
	first := o.RequestTimeout
	if size < largeTransfer {
		return []time.Duration{first}
	}
	storing := time.Duration(float64(size) / float64(o.MinRate) * float64(time.Second))
	return []time.Duration{first, 2 * first, 4*first + storing}
}

// try runs an attempt until it ends or makes no progress. It repeats one that stalls while it has a longer limit to offer.
func (c *class) try(ctx context.Context, request string, size int64, attempt func(context.Context) error) (err error) {
	t := &transfer{caller: ctx}
	defer t.end()
	for i, patience := range c.patience(size) {
		if i > 0 && c.events.Retry != nil {
			c.events.Retry(request, err, 0)
		}
		begun := time.Now()
		limited, cancel := stall.WithTimeout(context.WithValue(stall.Detach(ctx), transferKey{}, t), patience)
		err = attempt(limited)
		stalled := limited.Err() != nil && ctx.Err() == nil
		cancel()
		if c.events.Request != nil {
			c.events.Request(request, time.Since(begun), err)
		}
		if err == nil {
			stall.Progress(ctx)
			return nil
		}
		if !stalled || !classify(err).retry {
			return err
		}
	}
	return err
}

type transferKey struct{}

// transfer holds the caller's limits on time without progress while a large body is on its way.
type transfer struct {
	caller context.Context

	mu      sync.Mutex
	bytes   int64
	release func()
	ended   bool // The HTTP client may read a request's body after the response.
}

func (t *transfer) moved(bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes += int64(bytes)
	if t.bytes >= largeTransfer && t.release == nil && !t.ended {
		t.release = stall.Hold(t.caller)
	}
}

func (t *transfer) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	if t.release != nil {
		t.release()
	}
}

// watchedPool reports the bytes of requests and responses as the progress of their attempt.
type watchedPool struct{ pool *http.Transport }

func (w watchedPool) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	t, ok := ctx.Value(transferKey{}).(*transfer)
	if !ok {
		return stall.RoundTrip(w.pool, r)
	}
	moved := func(bytes int) {
		stall.Progress(ctx)
		t.moved(bytes)
	}
	watched := *r
	watched.Body = stall.Body(r.Body, moved)
	response, err := stall.RoundTrip(w.pool, &watched)
	if err != nil {
		return nil, err
	}
	stall.Progress(ctx)
	response.Body = stall.Body(response.Body, moved)
	return response, nil
}
