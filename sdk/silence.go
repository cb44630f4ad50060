package sdk

import (
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
)

const (
	// chunkedStep bounds one read of a chunked response, which returns only when its buffer is full.
	chunkedStep = 128 << 10
	// slowestUpload, in bytes per second, gives a request time to leave the buffers of the kernel and of a proxy.
	slowestUpload = 16 << 10
	// proxiedWait is the longest wait of a poll behind a proxy, where only its answer shows that the connection works.
	proxiedWait = 10 * time.Second
)

// silenceTimer calls a function when no byte of a request or of its response has moved for some time.
type silenceTimer struct {
	mu    sync.Mutex
	timer *time.Timer
	limit time.Duration
}

// newSilenceTimer returns a timer that does not run yet.
func newSilenceTimer(expire func()) *silenceTimer {
	t := &silenceTimer{timer: time.AfterFunc(math.MaxInt64, expire)}
	t.timer.Stop()
	return t
}

func (t *silenceTimer) start(limit time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limit = limit
	t.timer.Reset(limit)
}

func (t *silenceTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
}

// heard restarts the timer if it is running.
func (t *silenceTimer) heard() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer.Stop() {
		t.timer.Reset(t.limit)
	}
}

type silenceKey struct{}

// attach returns a context whose requests to brokers, and their responses, restart the timer.
func (t *silenceTimer) attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, silenceKey{}, t)
}

// observe returns the body of a response, whose bytes restart the timer.
func (t *silenceTimer) observe(answer *http.Response) io.ReadCloser {
	return observedBody{answer.Body, t, len(answer.TransferEncoding) > 0}
}

type observedBody struct {
	io.ReadCloser
	timer   *silenceTimer
	chunked bool
}

func (b observedBody) Read(p []byte) (int, error) {
	if b.chunked {
		p = p[:min(len(p), chunkedStep)]
	}
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.timer.heard()
	}
	return n, err
}

// lacksPings reports whether calls are known to use HTTP/1.1 on a part of their way.
func (e *endpoint) lacksPings() bool {
	proxied := e.proxied.Load()
	return proxied != nil && *proxied
}

// pollWait returns how long a poll asks the server to wait.
func (e *endpoint) pollWait(most time.Duration) *durationpb.Duration {
	if e.lacksPings() {
		most = min(most, proxiedWait)
	}
	return durationpb.New(most)
}

// watchConnection cancels a call that may be repeated with errSilent if its connection has no pings and brings no
// answer. [endpoint.watch] misses that, because its probes use other connections. The limit doubles with each
// earlier silence.
func (e *endpoint) watchConnection(ctx context.Context, request any, silences int, cancel context.CancelCauseFunc) (_ context.Context, stop func()) {
	if !e.lacksPings() {
		return ctx, func() {}
	}
	limit := e.client.options.Ping << min(silences, 8)
	timer := newSilenceTimer(func() { cancel(errSilent) })
	trace := &httptrace.ClientTrace{GotConn: func(conn httptrace.GotConnInfo) {
		switch r := request.(type) {
		case interface{ GetWait() *durationpb.Duration }:
			timer.start(limit + r.GetWait().AsDuration())
		case interface{ GetBatch() []byte }:
			timer.start(2*limit + uploadTime(request))
		default:
			if conn.Reused { // On a new connection, an operation may take as long as it needs.
				timer.start(2*limit + uploadTime(request))
			}
		}
	}}
	return httptrace.WithClientTrace(timer.attach(ctx), trace), timer.stop
}

// uploadTime returns how long a request may take to leave the buffers in which its progress cannot be seen.
func uploadTime(request any) time.Duration {
	message, _ := request.(proto.Message) // The size of nil is 0.
	return time.Duration(proto.Size(message)/slowestUpload) * time.Second
}
