package http

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// prefix is the path below which the streams lie.
const prefix = "/v1/stream/"

// Options configure a [Server]. Service is required.
type Options struct {
	Service  *facade.Service
	Logger   *slog.Logger
	Registry prometheus.Registerer // May be nil.

	// Memory is the pool for the bodies of requests and responses, which other protocols may share. The default is a new one.
	Memory *budget.Pool
	// MemoryLimit is the size of that pool. The default is 256 MiB.
	MemoryLimit int64

	// Detour, if set, may have another broker answer an admitted request, or refuse it.
	Detour func(http.ResponseWriter, *http.Request) (answered bool, refusal error)
}

// Server answers the requests for which [Serves] is true. It expects the checks and the response
// headers of package browser in front of it.
type Server struct {
	opts    Options
	api     *facade.Service
	fanouts fanouts
	metrics metrics
	bodies  batch.Pool // For the responses of reads.

	sameOrigin []string // The value of a header, which all responses share.
}

// New returns a server. Its goroutines end with its requests.
func New(o Options) *Server {
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.Memory = cmp.Or(o.Memory, new(budget.Pool))
	o.MemoryLimit = cmp.Or(o.MemoryLimit, 256<<20)
	s := &Server{opts: o, api: o.Service, metrics: newMetrics(o.Registry), sameOrigin: []string{"same-origin"}}
	s.fanouts = fanouts{server: s, running: map[fanoutKey]*fanout{}}
	context.AfterFunc(s.api.Draining(), s.fanouts.wakeAll)
	return s
}

// Serves reports whether a request is for a [Server].
func Serves(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, prefix) }

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began := time.Now()
	x := &exchange{server: s, w: w, r: r, ctx: r.Context(), name: strings.TrimPrefix(r.URL.Path, prefix)}
	defer s.logPanic()
	defer x.end()
	if r.ContentLength != 0 { // This also bounds the wait for the body of a refused request.
		_ = http.NewResponseController(w).SetReadDeadline(began.Add(uploadLimit))
	}
	w.Header()["Cross-Origin-Resource-Policy"] = s.sameOrigin

	op, err := x.parse()
	if err == nil {
		err = x.admit()
	}
	if err == nil && s.opts.Detour != nil {
		var answered bool
		if answered, err = s.opts.Detour(w, r); answered {
			return
		}
	}
	if err == nil {
		err = api.Conclude(x.ctx, op.auditName(), x.run(op))
	}
	failure := 0
	if err != nil {
		if status := x.fail(err); r.Method != http.MethodGet || r.Context().Err() == nil { // A reader may leave at any time.
			failure = status
			s.metrics.failed(op, status)
		}
	}
	x.annotateSpan(failure)
	s.metrics.seconds[op].Observe(time.Since(began).Seconds())
}

// logPanic reports a defect, which net/http would log only at the debug level, and aborts the response.
func (s *Server) logPanic() {
	if p := recover(); p != nil {
		if p != http.ErrAbortHandler { // A detour ends a response that has broken off in this way.
			s.opts.Logger.Error("an HTTP handler panicked", "panic", p, "stack", string(debug.Stack()))
		}
		panic(http.ErrAbortHandler)
	}
}

// retry repeats an operation through an outage; see [facade.Service.Retry].
func (s *Server) retry(ctx context.Context, patience time.Duration, effect api.Effect, attempt func() error) error {
	return s.api.Retry(ctx, api.RetryPolicy{Effect: effect, Patience: patience, Retries: s.metrics.retries}, attempt)
}

// sleep waits, and reports false if ctx ended or the server began to stop.
func (s *Server) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-s.api.Draining().Done():
	}
	return false
}
