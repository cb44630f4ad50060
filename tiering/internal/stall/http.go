package stall

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// step is the most that one read or write should move between two reports of progress.
const step = 64 << 10

// Body returns a body that calls moved after each read that has returned bytes.
func Body(body io.ReadCloser, moved func(bytes int)) io.ReadCloser {
	if body == nil || body == http.NoBody {
		return body
	}
	return reportingBody{body, moved}
}

type reportingBody struct {
	io.ReadCloser
	moved func(int)
}

func (b reportingBody) Read(p []byte) (int, error) {
	// HTTP/2 asks for much of a request at once, and a chunked body returns only when p is full.
	n, err := b.ReadCloser.Read(p[:min(len(p), step)])
	if n > 0 {
		b.moved(n)
	}
	return n, err
}

// suspectAfter is how long a failed request must have waited for its connection to count as silent.
const suspectAfter = time.Second

// RoundTrip sends a request, and closes the transport's idle connections if the request waits in vain. A gateway
// that has forgotten one connection has often forgotten all, and each retry would wait on the next of them.
func RoundTrip(t *http.Transport, r *http.Request) (*http.Response, error) {
	began := time.Now()
	response, err := t.RoundTrip(r)
	if err == nil {
		return response, nil
	}
	if time.Since(began) >= suspectAfter || errors.Is(r.Context().Err(), context.DeadlineExceeded) {
		t.CloseIdleConnections()
	}
	return nil, err
}
