package connect

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// relayed is the procedure label of relayed requests in the metrics.
const relayed = "relay"

// router decides where a request is served: here, by another broker, or not at all, because
// it is meant for another cluster. A relayed request is passed on as it arrives; the broker
// that serves it checks access and limits.
type router struct {
	s         *Server
	directory directory
	calls     map[string]shape
}

func newRouter(s *Server, calls map[string]shape) *router {
	rt := &router{s: s, calls: calls}
	rt.directory.api, rt.directory.cluster = s.api, s.api.ClusterName()
	return rt
}

// served answers a request and returns true, unless it is for this broker's handlers.
func (rt *router) served(w http.ResponseWriter, r *http.Request) bool {
	rt.directory.describe(w, r)
	self := rt.s.api.BrokerID()
	want, to := r.Header.Get(link.ClusterHeader), meta.BrokerID(r.Header.Get(link.RelayHeader))
	switch {
	case want != "" && want != rt.directory.cluster:
		undelivered(w, http.StatusMisdirectedRequest, "the address leads to broker %s of cluster %s, not to cluster %.80s", self, rt.directory.cluster, want)
	case to != "" && to != self:
		rt.relay(w, r, to)
	case r.URL.Path == link.BrokersPath && r.Method == http.MethodGet:
		rt.directory.await(w, r, rt.s.drain.Done())
	default:
		return rt.detoured(w, r)
	}
	return true
}

func undelivered(w http.ResponseWriter, status int, format string, args ...any) {
	w.Header().Set(link.UndeliveredHeader, "1")
	http.Error(w, fmt.Sprintf(format, args...), status)
}

// relay passes a request on to a broker of this cluster, and its response back.
func (rt *router) relay(w http.ResponseWriter, r *http.Request, to meta.BrokerID) {
	path := r.URL.Path
	if _, rpc := rt.calls[path]; !rpc && path != link.AppendPath && path != link.BrokersPath && !strings.HasPrefix(path, segments) {
		undelivered(w, http.StatusNotFound, "%.100q is not relayed: only requests of the client API are", path)
		return
	}
	rt.s.passOn(w, r, to)
}

// passOn is relay for any path.
func (s *Server) passOn(w http.ResponseWriter, r *http.Request, to meta.BrokerID) {
	path, use := r.URL.Path, peer.RelayShared
	switch {
	case r.ProtoMajor < 2:
		use = peer.RelayHTTP1
	case path == varvev1connect.StreamServiceAppendSessionProcedure:
		use = peer.RelayAppend
	}
	transport := s.opts.Peers.dialer.Client(use, to, s.api.Address(to))
	address := transport.Address()
	switch {
	case s.drain.Err() != nil:
		undelivered(w, http.StatusServiceUnavailable, "%v", api.ErrStopping)
		return
	case address == "":
		undelivered(w, http.StatusServiceUnavailable, "broker %.100q is not registered", to)
		return
	}
	if r.ProtoMajor < 2 {
		_ = http.NewResponseController(w).EnableFullDuplex() // the response may begin before the request's end is read
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	if path == link.AppendPath || path == varvev1connect.StreamServiceAppendSessionProcedure || path == varvev1connect.StreamServiceReadSessionProcedure {
		defer context.AfterFunc(s.drain, cancel)() // a session does not end by itself
	}
	var failure error
	defer func(start time.Time) { (&watcher{s}).done(relayed, start, wire(failure)) }(time.Now())
	proxy := httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1,
		ErrorLog: slog.NewLogLogger(s.opts.Logger.Handler(), slog.LevelDebug),
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.Header.Del(link.RelayHeader) // never a second hop
			p.Out.Header.Del(link.VersionHeader)
			p.Out.Header["X-Forwarded-For"] = p.In.Header["X-Forwarded-For"]
			p.SetXForwarded() // This adds the client's address for the audit log.
			p.Out.Header.Set(link.ClusterHeader, s.api.ClusterName())
			if p.In.ProtoMajor >= 2 && p.Out.Body != nil {
				// The transport ends a stream by closing this body, which the proxy's wrapper
				// ignores. The end of a session would wait for the client's next message.
				p.Out.Body = p.In.Body
			}
		},
		ModifyResponse: func(answer *http.Response) error {
			answer.Header.Del(link.ClusterHeader) // this broker has set its own
			answer.Header.Del(link.BrokerHeader)
			for name := range answer.Header {
				if name != "Vary" { // This broker's value is that of its rules for browsers.
					w.Header().Del(name)
				}
			}
			if created, err := answer.Location(); err == nil { // It names the other broker.
				answer.Header.Set("Location", created.RequestURI())
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			failure = meta.Errorf(meta.ErrUnavailable, "broker %s at %s does not answer the broker that relays for this client: %v", to, address, err)
			if peer.NotSent(err) || r.Method == http.MethodGet {
				undelivered(w, http.StatusBadGateway, "%v", failure)
				return
			}
			http.Error(w, failure.Error(), http.StatusBadGateway) // the outcome is unknown
		},
	}
	c := &call{s: s, control: http.NewResponseController(w)}
	defer c.end()
	proxy.ServeHTTP(timedWriter{w, c, ctx}, r.WithContext(ctx))
}

// timedWriter cuts a client that does not accept a write within the write timeout.
type timedWriter struct {
	http.ResponseWriter
	c   *call
	ctx context.Context // of the relayed request
}

func (w timedWriter) Write(p []byte) (int, error) {
	w.c.answer()
	defer w.c.cut.Stop()
	n, err := w.ResponseWriter.Write(p)
	if err == nil {
		err = http.NewResponseController(w.ResponseWriter).Flush()
	}
	return n, err
}

// Unwrap is for http.ResponseController.
func (w timedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Hijack is http.Hijacker's. The connection is closed when the relayed request ends: the proxy
// closes only the other broker's, and would go on waiting for a suspended client.
func (w timedWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(w.ctx, func() { _ = conn.Close() })
	return relayedLink{conn, w.c.s.opts.Write}, buffered, nil
}

// relayedLink is the client's connection of a relayed link, with the time limits of a direct one.
type relayedLink struct {
	net.Conn
	write time.Duration
}

func (l relayedLink) Write(p []byte) (int, error) {
	_ = l.SetWriteDeadline(time.Now().Add(l.write)) // the write tells
	return l.Conn.Write(p)
}

// CloseWrite passes on that the other broker has hung up, and gives the client a moment to do
// the same. An error makes the proxy close the connection.
func (l relayedLink) CloseWrite() error {
	half, ok := l.Conn.(interface{ CloseWrite() error })
	if !ok {
		return errors.ErrUnsupported
	}
	return errors.Join(half.CloseWrite(), l.SetReadDeadline(time.Now().Add(farewell)))
}
