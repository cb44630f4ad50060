package connect

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
)

// startupWait is how long a call waits for a starting server before it is refused. A
// usual start takes less, so a client that connects early notices nothing.
const startupWait = 3 * time.Second

// Startup is the handler of a server's port from the first moment of its start. Until
// [Startup.Finish] it tells health checks what the start is waiting for, and holds calls back.
type Startup struct {
	Refuse Refuser // Set it before the first request.

	metrics http.Handler
	step    atomic.Pointer[string]
	done    chan struct{}
	next    http.Handler // set before done is closed
}

// NewStartup returns the handler for a server that begins to start. Metrics answers /metrics meanwhile.
func NewStartup(metrics http.Handler) *Startup {
	s := &Startup{metrics: metrics, done: make(chan struct{})}
	s.Step("opening the data directory")
	return s
}

// Step says what the start is doing now, for example "recovering the write-ahead log".
// It does nothing on a nil Startup.
func (s *Startup) Step(doing string) {
	if s != nil {
		s.step.Store(&doing)
	}
}

// Finish passes all requests to h, those that wait included. It is called once.
func (s *Startup) Finish(h http.Handler) {
	s.next = h
	close(s.done)
}

// ServeHTTP implements http.Handler.
func (s *Startup) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	select {
	case <-s.done:
		s.next.ServeHTTP(w, r)
		return
	default:
	}
	switch r.URL.Path {
	case "/healthz", "/readyz":
		writeReadiness(w, []string{"starting: " + *s.step.Load()}, nil)
		return
	case "/metrics":
		s.metrics.ServeHTTP(w, r)
		return
	}
	// A refused upgrade would make the client believe that a proxy forbids links, so
	// upgrades wait as long as their client does.
	var timeout <-chan time.Time
	if r.Header.Get("Upgrade") == "" {
		timeout = time.After(startupWait)
	}
	select {
	case <-s.done:
		s.next.ServeHTTP(w, r)
	case <-timeout:
		err := meta.Errorf(meta.ErrUnavailable, "the broker is starting (%s): try again, or use another broker", *s.step.Load())
		s.Refuse.write(w, r, err)
	case <-r.Context().Done():
		panic(http.ErrAbortHandler) // closes the connection; returning would answer 200
	}
}
