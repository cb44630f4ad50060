package connect_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/protocol/connect"
)

// limitedServer serves with a limit on connections. A request with an Upgrade header keeps its
// connection busy until the client closes it, as a link does.
func limitedServer(t *testing.T, limit int) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := connect.HTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
		_, _ = io.Copy(conn, conn)
		_ = conn.Close()
	}), slog.New(slog.DiscardHandler))
	limited, ended := connect.NewConnLimit(func() int { return limit }, nil).Apply(s, l), make(chan error)
	go func() { ended <- s.Serve(limited) }()
	t.Cleanup(func() {
		_ = s.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

func dialLimited(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// requestOnNewConn returns the connection and the status of its first response.
func requestOnNewConn(t *testing.T, address, path, header string) (net.Conn, int) {
	t.Helper()
	conn := dialLimited(t, address)
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: x\r\n%s\r\n", path, header); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return conn, response.StatusCode
}

const upgradeHeader = "Upgrade: test\r\n"

func TestIdleConnectionsAreShedAndBusyOnesKept(t *testing.T) {
	address := limitedServer(t, 3)
	session, _ := requestOnNewConn(t, address, "/", upgradeHeader)
	answered, _ := requestOnNewConn(t, address, "/", "")
	silent := dialLimited(t, address)
	for range 15 {
		dialLimited(t, address)
	}
	if _, status := requestOnNewConn(t, address, "/", ""); status != http.StatusOK {
		t.Errorf("status for a new client = %d, want 200", status)
	}
	for name, conn := range map[string]net.Conn{"answered": answered, "silent": silent} {
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read on the %s connection: got %v, want EOF", name, err)
		}
	}
	if _, err := session.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if _, err := session.Read(make([]byte, 1)); err != nil {
		t.Errorf("the session was cut: %v", err)
	}
}

func TestPeersAndProbesPassWhenAllConnectionsAreBusy(t *testing.T) {
	address := limitedServer(t, 1)
	session, _ := requestOnNewConn(t, address, "/", upgradeHeader)
	for range 2 * connect.SpareConns(1) {
		for path, want := range map[string]int{"/": http.StatusServiceUnavailable, "/varve.v1.PeerService/link": http.StatusSwitchingProtocols} {
			if _, status := requestOnNewConn(t, address, path, upgradeHeader); status != want {
				t.Fatalf("status for %s = %d, want %d", path, status, want)
			}
		}
	}
	if _, status := requestOnNewConn(t, address, "/readyz", ""); status != http.StatusOK {
		t.Errorf("status for /readyz = %d, want 200", status)
	}
	_ = session.Close()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if _, status := requestOnNewConn(t, address, "/", ""); status == http.StatusOK {
			break
		}
		if time.Now().After(end) {
			t.Fatal("clients are still refused after the session has ended")
		}
	}
}

func TestClosedHTTP2ConnectionsFreeTheirPlaces(t *testing.T) {
	address := limitedServer(t, 1)
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	for range 3 * connect.SpareConns(1) {
		transport := &http.Transport{Protocols: protocols}
		response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Get("http://" + address + "/healthz")
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("response = %v, %v, want 200", response, err)
		}
		_ = response.Body.Close()
		transport.CloseIdleConnections()
	}
}

// Connections that are used often are never idle long enough to be shed. They must not keep the
// spare places, or no other broker could connect.
func TestPollingClientsLeaveTheSpareConnectionsFree(t *testing.T) {
	address := limitedServer(t, 1)
	first := dialLimited(t, address)
	poll := func(conn net.Conn, path string) (kept bool) {
		if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: x\r\n\r\n", path); err != nil {
			return false
		}
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		return err == nil && !response.Close
	}
	if !poll(first, "/") {
		t.Fatal("the first client has no place")
	}
	for _, path := range []string{"/", "/healthz"} {
		// On a slow machine the first connection is shed, and the second takes its place.
		second := dialLimited(t, address)
		if !poll(second, path) {
			continue
		}
		if poll(first, "/") {
			t.Errorf("a connection that polls %s is kept above the limit", path)
		}
		_ = second.Close()
	}
}

func TestCallsOfBrokersPassWhenAllConnectionsAreBusy(t *testing.T) {
	address := limitedServer(t, 1)
	requestOnNewConn(t, address, "/", upgradeHeader)
	for path, header := range map[string]string{
		"/varve.v1.ClusterService/DescribeShard":  "",
		"/varve.v1.HealthService/GetBrokerHealth": "",
		"/varve.v1.StreamService/Append":          "Varve-Forwarded: 1\r\n",
	} {
		if _, status := requestOnNewConn(t, address, path, header); status != http.StatusOK {
			t.Errorf("status for %s = %d, want 200", path, status)
		}
	}
}
