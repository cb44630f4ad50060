package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

func get(ctx context.Context, c *Client) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, BaseURL+"/", nil)
	if err != nil {
		return err
	}
	response, err := c.Do(r)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// A broker that is cut off from a leader does not keep a client waiting for it.
func TestCallsGoOnToNoSilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &loopback.Network{}
		l := network.Listen()
		defer func() { _ = l.Close() }()
		go func() {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, c) // The leader reads everything and never answers.
			_ = c.Close()
		}()
		began := time.Now()
		err := get(t.Context(), NewDialer(DialOptions{DialContext: network.Dial}).Client(Call, "leader", "leader:1"))
		if err == nil || NotSent(err) {
			t.Fatalf("error = %v, want a failure after the request was sent", err)
		}
		if took := time.Since(began); took > 10*callSilence {
			t.Errorf("gave up after %v, want at most %v", took, 10*callSilence)
		}
	})
}

func TestDialerChoosesTheAddress(t *testing.T) {
	for _, c := range []struct{ advertised, reach, want string }{
		{"b:1", "", "dialed b:1"},
		{"b", "", "dialed b:80"},
		{"[::1]:1", "", "dialed [::1]:1"},
		{"http://b:1", "", "dialed b:1"},
		{"http://b:1/", "", "dialed b:1"},
		{"https://b", "", "dialed b:443"},
		{"b:1", "proxy:2", "dialed proxy:2"},
		{"https://b", "http://proxy:2", "dialed proxy:2"},
		{"", "proxy:2", "dialed proxy:2"},
		{"", "", "broker b advertises no address"},
		{"ftp://b:1", "", "correct its --advertise"},
		{"b:1/path", "", "correct its --advertise"},
	} {
		d := NewDialer(DialOptions{
			Reach: map[string]string{"b": c.reach, "c": "other:3"},
			DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
				return nil, errors.New("dialed " + address)
			},
		})
		for use := range laneCall + 1 {
			if err := get(t.Context(), d.Client(use, "b", c.advertised)); !NotSent(err) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("use %d, advertised %q, reach %q: error = %v, want an unsent request and %q", use, c.advertised, c.reach, err, c.want)
			}
		}
	}
}

func TestEveryDialHasATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDialer(DialOptions{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		for use := range laneCall + 1 {
			if err := get(t.Context(), d.Client(use, "b", "b:1")); !NotSent(err) {
				t.Errorf("use %d: error = %v, want an unsent request", use, err)
			}
		}
	})
}

func TestBrokersShareNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &loopback.Network{}
		server := &http.Server{Handler: http.NotFoundHandler(), Protocols: new(http.Protocols)}
		server.Protocols.SetUnencryptedHTTP2(true)
		l := network.Listen()
		go func() { _ = server.Serve(l) }()
		defer func() { _ = server.Close() }()
		var dials atomic.Int32
		d := NewDialer(DialOptions{DialContext: func(ctx context.Context, kind, address string) (net.Conn, error) {
			dials.Add(1)
			return network.Dial(ctx, kind, address)
		}})
		for _, c := range []*Client{d.Client(Call, "b", "x:1"), d.Client(Call, "b", "x:1"), d.Client(Call, "c", "x:1")} {
			if err := get(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // The transport pools a new connection in the background.
		}
		if got := dials.Load(); got != 2 {
			t.Errorf("connections for two brokers at one address = %d, want 2", got)
		}
	})
}
