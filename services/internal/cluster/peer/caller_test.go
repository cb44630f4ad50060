package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/certs"
)

func TestCertificateLimitsWhoABrokerMayBe(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	ca, err := certs.NewAuthority(dir, time.Hour)
	check(err)
	node := func(certificate string, self meta.BrokerID) (*Node, *certs.Source) {
		check(ca.Issue(certs.Request{Name: certificate, Brokers: []string{certificate}}, time.Hour))
		source, err := certs.Load(certs.Options{Dir: dir, Broker: certificate})
		check(err)
		n := New(Options{Self: identity(self, 1), Handler: &heard{}, Group: run.NewGroup(t.Context()), Dialer: NewDialer(DialOptions{Certs: source})})
		t.Cleanup(n.o.Dialer.CloseIdleConnections)
		return n, source
	}
	c, source := node("c", "c")
	c.Know(map[meta.BrokerID]string{"a": "a:1", "b": "b:1"})
	l, err := tls.Listen("tcp", "127.0.0.1:0", source.ServerConfig())
	check(err)
	type connKey struct{}
	_, service := c.Service()
	server := &http.Server{
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, conn)
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			service.ServeHTTP(w, r.WithContext(WithCaller(r, source, certs.CallerOf(r.Context().Value(connKey{}).(net.Conn)))))
		}),
	}
	go func() { _ = server.Serve(l) }()
	defer func() { _ = server.Close() }()

	for _, claim := range []meta.BrokerID{"a", "b"} {
		n, _ := node("a", claim)
		for use, open := range map[Use]func(context.Context, *Client) (stream, error){laneLink: n.link, laneCall: n.call} {
			s, err := open(t.Context(), n.o.Dialer.Client(use, "c", l.Addr().String()))
			check(err)
			_, _, err = n.hear(t.Context(), s, n.hello(control))
			s.stop()
			if refused := strings.Contains(fmt.Sprint(err), "is for broker a, not for b"); claim == "a" && err != nil || claim == "b" && !refused {
				t.Errorf("use %d, the certificate of a says that it is %s: %v", use, claim, err)
			}
		}
	}

	// A relayed request is a client's, even if the client has added the header of a broker.
	n, _ := node("a", "a")
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, BaseURL+linkPath, nil)
	check(err)
	request.Header.Set(ownCallHeader, "1")
	response, err := n.o.Dialer.Client(RelayHTTP1, "c", l.Addr().String()).Do(request)
	check(err)
	if check(response.Body.Close()); response.StatusCode != http.StatusForbidden {
		t.Errorf("a relayed request to the peer service: %s, want 403", response.Status)
	}
	if _, err := n.o.Dialer.Client(Call, "b", l.Addr().String()).Do(request); !NotSent(err) {
		t.Errorf("a call for b that reaches c: %v, want an error before anything is sent", err)
	}
}
