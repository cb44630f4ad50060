package front

import (
	"context"
	"io"
	"net/http"
	"time"
)

// burst is how far a body may fall behind its rate and still catch up. It makes up for
// timers that fire late.
const burst = 20 * time.Millisecond

// limit holds the bodies of a request and its response to Trouble.Rate. An HTTP/1.1
// connection carries one request at a time, so this limits each connection.
func (f *Front) limit(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	f.mu.Lock()
	rate := f.trouble.Rate
	f.mu.Unlock()
	if rate <= 0 {
		return w
	}
	r.Body = &limitedBody{r.Body, pacer{ctx: r.Context(), rate: rate}}
	return &limitedWriter{w, pacer{ctx: r.Context(), rate: rate}}
}

type pacer struct {
	ctx  context.Context
	rate int64     // bytes a second
	due  time.Time // when the bytes so far have passed at that rate
}

// wait returns when n more bytes may pass.
func (p *pacer) wait(n int) {
	if now := time.Now(); p.due.IsZero() {
		p.due = now
	} else if earliest := now.Add(-burst); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(time.Duration(n) * time.Second / time.Duration(p.rate))
	if wait := time.Until(p.due); wait > 0 {
		select {
		case <-time.After(wait):
		case <-p.ctx.Done():
		}
	}
}

type limitedBody struct {
	io.ReadCloser
	pacer
}

func (b *limitedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.wait(n)
	return n, err
}

type limitedWriter struct {
	http.ResponseWriter
	pacer
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	w.wait(len(p))
	return w.ResponseWriter.Write(p)
}

// Unwrap lets the proxy flush.
func (w *limitedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
