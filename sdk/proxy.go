package sdk

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/varve-io/varve/sdk/link"
)

// anyVersion speaks HTTP/2, except to an address that has only HTTP/1.1, as many proxies do. TLS negotiates
// the version. Without TLS, it finds out after the first failure.
type anyVersion struct {
	options    Options
	plainHTTP2 *http.Transport
	negotiated *http.Transport // HTTP/1.1 without TLS.
	hasHTTP2   *sync.Map       // By host, once that is known.
}

func (t *anyVersion) RoundTrip(r *http.Request) (*http.Response, error) {
	has, known := t.hasHTTP2.Load(r.URL.Host)
	if r.URL.Scheme == "https" || has == false {
		return t.negotiated.RoundTrip(r)
	}
	answer, err := t.plainHTTP2.RoundTrip(r)
	if err == nil && !known {
		t.hasHTTP2.Store(r.URL.Host, true)
	}
	if err == nil || known || neverSent(err) || r.Context().Err() != nil || !t.refusesHTTP2(r) {
		return answer, err
	}
	t.hasHTTP2.Store(r.URL.Host, false)
	again := r.Clone(r.Context())
	if r.GetBody != nil {
		again.Body, err = r.GetBody()
	}
	if err != nil && r.Body != nil {
		return nil, &Error{Retryable: true, Applied: AppliedNo, Err: err}
	}
	return t.negotiated.RoundTrip(again)
}

// refusesHTTP2 reports whether the server answers the preface of HTTP/2 in HTTP/1, which proves that it has not
// understood the request.
func (t *anyVersion) refusesHTTP2(r *http.Request) bool {
	ctx, cancel := context.WithTimeout(r.Context(), firstCheck)
	defer cancel()
	conn, err := t.options.DialContext(ctx, "tcp", net.JoinHostPort(r.URL.Hostname(), cmp.Or(r.URL.Port(), "80")))
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var reply [5]byte
	if _, err = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"); err == nil {
		_, err = io.ReadFull(conn, reply[:])
	}
	return err == nil && (string(reply[:]) == "HTTP/" || string(reply[:]) == "<html")
}

func (t *anyVersion) CloseIdleConnections() {
	t.plainHTTP2.CloseIdleConnections()
	t.negotiated.CloseIdleConnections()
}

// noteProxy wraps a client that prefers HTTP/2. If a part of the way was HTTP/1, a proxy may hold back the
// messages of a session, so the endpoint uses single calls from then on.
func (e *endpoint) noteProxy(send func(*http.Request) (*http.Response, error)) routed {
	return routed{e, func(r *http.Request) (*http.Response, error) {
		answer, err := send(r)
		if err == nil && answer.StatusCode < http.StatusMultipleChoices && answer.Header.Get(link.ClusterHeader) != "" {
			e.proxied.Store(new(answer.ProtoMajor < 2 || answer.Header.Get(link.HTTP1Header) != ""))
		}
		return answer, err
	}}
}

// behindProxy asks the server, unless a response has told already.
func (e *endpoint) behindProxy(ctx context.Context) bool {
	if e.proxied.Load() == nil {
		answer, err := e.getBrokers(ctx, noVersion, e.noteProxy(e.client.http.calls.Do).Do)
		if err == nil && answer.StatusCode != http.StatusNoContent { // A single call gets the refusal through any proxy.
			return answer.ProtoMajor < 2
		}
	}
	return e.lacksPings()
}
