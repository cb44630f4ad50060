package connect_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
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
				nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
					leader := c.Nodes[1]
					c.LedBy(leader, "logs/app")
					var options []connect.ClientOption
					if protocol == "grpc" {
						options = append(options, connect.WithGRPC())
					}
					ctx, info := connect.NewClientContext(t.Context())
					info.RequestHeader().Set(link.RelayHeader, string(leader.ID))
					s, err := varvev1connect.NewStreamServiceClient(c.Any().Client.HTTP2, c.Any().Client.URL, options...).AppendSession(ctx)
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
						leader.Kill()
					} else if err := leader.Stop(); err != nil {
						t.Fatal(err)
					}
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
			var ended atomic.Bool
			tune := func(n *nodetest.Node, o *node.Options) {
				if n.ID != "a" {
					return
				}
				listen := o.Listen
				o.Listen = func(network, address string) (net.Listener, error) {
					l, err := listen(network, address)
					return halfClosing{l}, err
				}
				o.WrapHandler = func(h http.Handler) http.Handler {
					return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if r.URL.Path == link.AppendPath {
							defer ended.Store(true)
						}
						h.ServeHTTP(w, r)
					})
				}
			}
			// One heartbeat fills the buffer of a connection.
			options := nodetest.Options{Brokers: 3, SocketBuffer: 8, Tune: tune}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				relay := c.Nodes[0]
				conn, err := c.Dial(t.Context(), "tcp", relay.Address)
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
					relay.Edge.Drain()
					limit = 10 * time.Second
				}
				c.Within(limit, "the relayed link ends", ended.Load)
			})
		})
	}
}
