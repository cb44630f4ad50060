package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/run"
)

// listen takes the addresses.
func (n *node) listen() ([]net.Listener, error) {
	var list []net.Listener
	for _, address := range []string{n.cfg.Listen, n.cfg.Admin} {
		if address == "" {
			continue
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			for _, open := range list {
				_ = open.Close()
			}
			return nil, fmt.Errorf("listening on %s: %w; %s", address, err, listenAdvice(err))
		}
		list = append(list, l)
		// A name may mean more than it says.
		if a, ok := l.Addr().(*net.TCPAddr); ok && !n.cfg.Insecure && !a.IP.IsLoopback() {
			for _, open := range list {
				_ = open.Close()
			}
			return nil, &run.UsageError{Err: fmt.Errorf("%s means %s, which is reachable from other machines, and anyone there could read and write; say --insecure if that is what you want", address, a)}
		}
	}
	return list, nil
}

func listenAdvice(err error) string {
	if errors.Is(err, unix.EADDRINUSE) {
		return "stop the process that uses the port, or choose another port"
	}
	return "listen on an address of this machine and a port that this user may use; --advertise sets the address that others are told"
}

// accept begins to answer on the listeners, before the rest of the server is open: requests
// on the first, and health checks, metrics and profiles on the second.
func (n *node) accept(listeners []net.Listener) {
	metrics := promhttp.HandlerFor(n.registry, promhttp.HandlerOpts{})
	n.startup = edge.NewStartup(metrics)
	n.start(listeners[0], n.startup, edge.NewConnLimit(n.clientLimit(), n.registry))
	if len(listeners) > 1 {
		mux := http.NewServeMux()
		mux.Handle("GET /metrics", metrics)
		mux.Handle("GET /healthz", n.startup)
		mux.Handle("GET /readyz", n.startup)
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
		n.start(listeners[1], mux, edge.NewConnLimit(func() int { return adminConns }, nil))
	}
}

// serve ends the start: requests of clients and peers are answered from now on.
func (n *node) serve() {
	mux := http.NewServeMux()
	mux.Handle(n.peers.Service())
	clients := n.edge.Handler()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		n.calls.Add(1)
		defer n.calls.Add(-1)
		clients.ServeHTTP(w, r)
	})
	n.startup.Finish(mux)
}

func (n *node) start(l net.Listener, h http.Handler, limit *edge.ConnLimit) {
	server := edge.HTTP(h, n.logger)
	l = limit.Apply(server, l)
	n.https = append(n.https, server)
	n.group.Go("http "+l.Addr().String(), func(context.Context) error {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
}
