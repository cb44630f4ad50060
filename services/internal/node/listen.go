package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	varvehttp "github.com/varve-io/varve/services/internal/protocol/http"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/browser"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// ports are a server's listeners: the public one, and those of --admin-listen and --kafka-listen
// if they are set.
type ports struct {
	clients *connect.ConnLimit // Those of the public listener.

	cfg       *run.Config
	certs     *certs.Source // nil without TLS
	logger    *slog.Logger
	browsers  *browser.Policy
	listeners []net.Listener
	servers   []*connect.HTTPServer
	kafka     *kafkaPort // nil without --kafka-listen
	limit     func() int // The connections that the public listener allows, and as many for Kafka.
}

// listen takes the configured addresses.
func listen(o Options, source *certs.Source) (*ports, error) {
	cfg, logger := o.Config, o.Logger
	if o.Listen == nil {
		o.Listen = net.Listen
	}
	browsers, err := browserPolicy(cfg)
	if err != nil {
		return nil, err
	}
	p := &ports{cfg: cfg, certs: source, logger: logger, browsers: browsers}
	for _, address := range []string{cfg.Listen, cfg.Admin} {
		if address == "" {
			continue
		}
		l, err := bind(o, address)
		if err != nil {
			p.close()
			return nil, err
		}
		if source != nil {
			plaintext := certs.Serve
			if p.requiresTLS(len(p.listeners)) {
				plaintext = certs.Explain
			}
			l = certs.Listen(l, source.ServerConfig(), plaintext)
		}
		p.listeners = append(p.listeners, l)
	}
	if cfg.Kafka.Listen != "" {
		l, err := bind(o, cfg.Kafka.Listen)
		if err != nil {
			p.close()
			return nil, fmt.Errorf("--kafka-listen: %w", err)
		}
		p.kafka = &kafkaPort{listener: newKafkaListener(withIPv6Loopback(o, l))}
	}
	return p, nil
}

// bind listens on an address, unless that would open the server to other machines by accident.
func bind(o Options, address string) (net.Listener, error) {
	l, err := o.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listening on %s: %w; %s", address, err, listenAdvice(err))
	}
	// A host name such as localhost may resolve to an address that is not a loopback address.
	if a, ok := l.Addr().(*net.TCPAddr); ok && !o.Config.MayExpose() && !a.IP.IsLoopback() {
		_ = l.Close()
		return nil, &run.UsageError{Err: fmt.Errorf("%s resolves to %s, which is reachable from other machines, and anyone there could read and write; turn on TLS and tokens with --certs-dir, or pass --insecure to allow that", address, a)}
	}
	return l, nil
}

// requiresTLS reports whether the listener with an index refuses plaintext. That of
// --admin-listen never does, because probes and scrapers often have no CA.
func (p *ports) requiresTLS(index int) bool { return index == 0 && p.cfg.TLS.Required() }

func listenAdvice(err error) string {
	if errors.Is(err, unix.EADDRINUSE) {
		return "stop the process that uses the port, or choose another port"
	}
	return "listen on an address of this machine and a port that this user may use; --advertise sets the address that is given to clients and other brokers"
}

// accept begins to answer on the listeners, before the rest of the server is open: requests
// on the first, and health checks, metrics and profiles on the second.
// It returns the handler of the first.
func (p *ports) accept(group *run.Group, registry *prometheus.Registry, accounts *memory.Controller, authority *access.Authority, probe *catchUp) *connect.Startup {
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	startup := connect.NewStartup(connect.Require(authority, access.Monitor, metrics))
	byFiles := clientLimit(p.cfg, p.logger)
	p.limit = func() int { return min(byFiles(), accounts.Connections()) }
	limit := connect.NewConnLimit(byFiles, registry)
	limit.ByMemory = accounts.Connections
	p.clients = limit
	startup.Refuse, limit.Refuse = varvehttp.Refuse, varvehttp.Refuse
	p.serve(group, p.listeners[0], startup, limit)
	if len(p.listeners) > 1 {
		mux := http.NewServeMux()
		mux.Handle("GET /metrics", connect.AdminMetrics(authority, registry))
		mux.Handle("GET /healthz", probe.before(startup))
		mux.Handle("GET /readyz", startup)
		profiles := http.NewServeMux()
		profiles.HandleFunc("/debug/pprof/", pprof.Index)
		profiles.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		profiles.HandleFunc("/debug/pprof/profile", pprof.Profile)
		profiles.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		profiles.HandleFunc("/debug/pprof/trace", pprof.Trace)
		guarded := connect.RequireAudited(authority, access.Cluster, profiles)
		if !p.cfg.Insecure {
			guarded = loopbackOnly(guarded)
		}
		mux.Handle("/debug/pprof/", guarded)
		p.serve(group, p.listeners[1], mux, connect.NewConnLimit(func() int { return adminConns }, nil))
	}
	return startup
}

func (p *ports) serve(group *run.Group, l net.Listener, h http.Handler, limit *connect.ConnLimit) {
	server := connect.HTTP(p.protect(l, h), p.logger)
	server.FitBuffers(p.cfg.MemoryTable().Rows[memory.Requests].Max)
	unwrapConns(server)
	l = limit.Apply(server, l)
	if p.certs != nil {
		identifyCallers(server, p.certs, p.requiresTLS(len(p.servers)), p.cfg.AuthMode() == run.AuthRequired)
	} else if p.cfg.TLS.Proxy {
		onlyClients(server)
	}
	p.servers = append(p.servers, server)
	group.Go("http "+l.Addr().String(), func(context.Context) error {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
}

// address returns the address of the public listener.
func (p *ports) address() string { return p.listeners[0].Addr().String() }

// shutdown waits for requests in progress until ctx ends, and then closes their connections.
func (p *ports) shutdown(ctx context.Context) {
	for _, s := range p.servers {
		if err := s.Shutdown(ctx); err != nil {
			p.logger.Warn("closing client connections whose requests did not finish in time")
			_ = s.Close()
		}
	}
}

// close closes all listeners and connections at once.
func (p *ports) close() {
	p.kafka.close()
	for _, s := range p.servers {
		_ = s.Close()
	}
	for _, l := range p.listeners {
		_ = l.Close()
	}
}
