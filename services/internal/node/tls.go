package node

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/security/certs"
)

type connKey struct{}

// identifyCallers makes a server find out who sends each request, before anything else looks at
// the request. Only brokers may use the peer service, present a broker's credential or mark a
// request as forwarded. Where tokens are required, the other calls of brokers need that credential;
// elsewhere they are refused here.
func identifyCallers(server *connect.HTTPServer, source *certs.Source, requireTLS, requireTokens bool) {
	server.Protocols.SetHTTP2(true)
	connContext, next := server.ConnContext, server.Handler
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(connContext(ctx, conn), connKey{}, conn)
	}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from := certs.CallerOf(r.Context().Value(connKey{}).(net.Conn))
		if !from.TLS && !isMonitoring(r.URL.Path) {
			source.CountPlaintext()
		}
		if !from.TLS && requireTLS {
			connect.RefusePlaintext(w, r)
			return
		}
		if err := source.Admit(from, ""); err != nil {
			if connect.ActsAsBroker(r) || !requireTokens && connect.IsBrokerCall(r.URL.Path) {
				http.Error(w, err.Error(), http.StatusForbidden)
				return
			}
			connect.DropBrokerHeaders(r.Header)
		}
		next.ServeHTTP(w, r.WithContext(peer.WithCaller(r, source, from)))
	})
}

// onlyClients makes a server that has no other brokers treat no request as forwarded.
func onlyClients(server *connect.HTTPServer) {
	next := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		connect.DropBrokerHeaders(r.Header)
		next.ServeHTTP(w, r)
	})
}

func isMonitoring(path string) bool {
	return path == "/healthz" || path == "/readyz" || path == "/metrics" || strings.HasPrefix(path, "/grpc.health.")
}

// unwrapConns gives a server's connection hook the socket that lies under TLS.
func unwrapConns(server *connect.HTTPServer) {
	connContext := server.ConnContext
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		for {
			wrapper, ok := conn.(interface{ NetConn() net.Conn })
			if !ok {
				return connContext(ctx, conn)
			}
			conn = wrapper.NetConn()
		}
	}
}

// loopbackOnly refuses callers on other machines.
func loopbackOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host, _, _ := net.SplitHostPort(r.RemoteAddr); !net.ParseIP(host).IsLoopback() {
			http.Error(w, "profiles are served only to callers on the server's machine", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
