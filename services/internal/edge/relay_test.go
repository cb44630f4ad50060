package edge_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/edge"
)

// ends reports whether f returns within five minutes of the bubble's clock.
func ends(f func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return true
	case <-time.After(5 * time.Minute):
		return false
	}
}

// A client that waits for answers sends nothing, and must still hear that its session is over.
func TestARelayedAppendSessionEndsWithItsLeader(t *testing.T) {
	for _, protocol := range []string{"connect", "grpc"} {
		for _, fault := range []string{"stops", "dies"} {
			t.Run(protocol+"/"+fault, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startCluster(t)
					leader := c.Nodes[1]
					c.ledBy(leader, "logs/app")
					var options []connect.ClientOption
					if protocol == "grpc" {
						options = append(options, connect.WithGRPC())
					}
					ctx, info := connect.NewClientContext(t.Context())
					info.RequestHeader().Set(link.RelayHeader, string(leader.ID))
					s, err := varvev1connect.NewStreamServiceClient(c.http(), "http://a", options...).AppendSession(ctx)
					if err != nil {
						t.Fatal(err)
					}
					defer func() { _ = errors.Join(s.CloseRequest(), s.CloseResponse()) }()
					if err := s.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "logs/app"}}); err != nil {
						t.Fatal(err)
					}
					if first, err := s.Receive(); first.GetOpened() == nil {
						t.Fatalf("first answer = %v, %v, want an open session", first, err)
					}
					if fault == "dies" {
						_ = c.edges[leader].server.Close()
					}
					c.hangUp(leader)
					if !ends(func() { _, _ = s.Receive() }) {
						t.Error("the client still waits for an answer")
					}
				})
			})
		}
	}
}

// halfClosing accepts connections that, like those of TCP, can be read after CloseWrite.
type halfClosing struct{ net.Listener }

func (l halfClosing) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return halfClosingConn{conn}, err
}

type halfClosingConn struct{ net.Conn }

func (halfClosingConn) CloseWrite() error { return nil }

// A suspended client neither sends nor hangs up, while its kernel may go on receiving.
func TestARelayedLinkOfASuspendedClientEnds(t *testing.T) {
	for name, row := range map[string]struct{ receives, stop bool }{
		"when the leader hangs up":       {receives: true},
		"when a write takes too long":    {},
		"when the relaying broker stops": {stop: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t)
				relay := c.edges[c.Nodes[0]].edge
				var port loopback.Network
				server, l := edge.HTTP(relay.Handler(), slog.New(slog.DiscardHandler)), halfClosing{port.Listen()}
				go func() { _ = server.Serve(l) }()
				defer func() { _ = server.Close() }()
				conn, err := port.Dial(t.Context(), "", "")
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = conn.Close() }()
				if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: varve-link/1\r\nVarve-Silence-Ms: 6000\r\n%s: b\r\n\r\n",
					link.AppendPath, link.RelayHeader); err != nil {
					t.Fatal(err)
				}
				if answer, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || answer.StatusCode != http.StatusSwitchingProtocols {
					t.Fatalf("answer = %v, %v, want a link", answer, err)
				}
				if row.receives {
					go func() { _, _ = io.Copy(io.Discard, conn) }()
				}
				time.Sleep(3 * time.Second) // the leader has sent a heartbeat
				limit := 2 * time.Minute
				if row.stop {
					relay.Drain()
					limit = 10 * time.Second
				}
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				if !ends(func() {
					if err := server.Shutdown(ctx); err != nil {
						t.Errorf("shut down: %v", err)
					}
				}) {
					t.Error("the server still waits for the link")
					_ = conn.Close()
					synctest.Wait()
				}
			})
		})
	}
}
