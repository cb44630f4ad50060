package link

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

// echo sends the first frame back, and shuts the link down.
func echo(w http.ResponseWriter, r *http.Request) {
	c, err := Accept(w, r, 0)
	if err != nil {
		return
	}
	defer c.Close()
	h, _ := c.Next()
	b, err := c.Payload()
	c.Add(h.Channel, h.Kind, nil, b)
	for c.Shutdown(); err == nil; {
		_, err = c.Next()
	}
}

func TestUpgrade(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(echo))
	behind := &url.URL{Scheme: "http", Host: plain.Listener.Addr().String()}
	for name, s := range map[string]*httptest.Server{
		"plain": plain,
		"TLS":   httptest.NewTLSServer(http.HandlerFunc(echo)),
		"proxy": httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(behind)),
	} {
		t.Cleanup(s.Close)
		c, err := Dial(t.Context(), s.Client().Transport.(*http.Transport), s.URL, silence)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		t.Cleanup(c.Close)
		want := strings.Repeat(name, 100_000)
		c.Post(1, Batch, nil, []byte(want))
		c.Post(1, End, nil) // is unread when the server has said all
		_, _ = c.Next()
		if got, err := c.Payload(); err != nil || string(got) != want {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
		if _, err := c.Next(); err == nil || !strings.Contains(err.Error(), "closed the connection") {
			t.Errorf("%s: at the end: %v", name, err)
		}
	}
}

func TestAnswersThatMakeNoLink(t *testing.T) {
	without := func(header string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { r.Header.Del(header); echo(w, r) }
	}
	switching := func(headers string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n"+headers+"\r\n\r\n")
		}
	}
	for name, h := range map[string]http.HandlerFunc{
		"an older server":            http.NotFound,
		"a proxy drops the upgrade":  without("Upgrade"),
		"a proxy drops the silence":  without(silenceHeader),
		"a proxy drops 'Connection'": switching("Upgrade: " + protocol),
		"another protocol":           switching("Connection: Upgrade\r\nUpgrade: websocket"),
	} {
		s := httptest.NewServer(h)
		c, err := Dial(t.Context(), &http.Transport{DisableKeepAlives: true}, s.URL, silence)
		if !errors.Is(err, ErrRefused) || Unreachable(err) {
			t.Errorf("%s: %v", name, err)
		}
		if s.Close(); c != nil {
			c.Close()
		}
	}
}

func TestFramesThatComeWithTheRequest(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(echo))
	defer s.Close()
	conn, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: varve-link/1\r\nVarve-Silence-Ms: 60000\r\n\r\n"+golden)
	in := bufio.NewReader(conn)
	answer, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if got, err := io.ReadAll(in); err != nil || string(got) != golden[:headerSize+2] {
		t.Errorf("%s: %q, %v", answer.Status, got, err)
	}
}
