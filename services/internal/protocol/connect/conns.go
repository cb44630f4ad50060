package connect

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// shedAfter is how long a connection must have been without a request before it may be closed
// for another. It covers the first request on its way and the last response being flushed.
const shedAfter = 500 * time.Millisecond

// ConnLimit bounds the connections of a server, so that clients cannot use up the file
// descriptors that the log, the catalog, the bucket and other brokers need.
//
// Above the limit the connection that has been idle longest is closed. A connection with a
// request or a session under way is never closed. A client keeps its place between requests.
// When all places are taken, a few spare connections are still accepted: they serve one health
// check or operator's call, or other brokers, and tell clients to retry.
// A connection does not count while another broker replicates over it.
//
// Connections are not wrapped, because links write to the socket directly.
type ConnLimit struct {
	Refuse Refuser // Set it before the first request.
	// ByMemory, unless it is nil, returns a second limit that may fall at any time. Above it no connection is closed,
	// but new clients and waits for the list of brokers are refused. Set it before the first request.
	ByMemory func() int

	limit         func() int
	shed, refused prometheus.Counter

	mu    sync.Mutex
	all   map[net.Conn]*trackedConn
	idle  list.List // of *trackedConn, longest idle first
	taken int       // connections that have a client's place
	peers int       // connections with a request of another broker
}

// trackedConn is one connection. Its fields are guarded by the ConnLimit's mutex.
type trackedConn struct {
	conn     net.Conn
	requests [requestKinds]int // under way
	idle     *list.Element
	since    time.Time // of being idle
	placed   bool      // it has one of the places, from its first client request on
	hijacked bool
	gone     bool
}

type requestKind int

const (
	clientRequest requestKind = iota
	peerRequest
	probeRequest
	requestKinds
)

func kindOf(r *http.Request) requestKind {
	service, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if service == peerpb.PeerServiceName || r.Header.Get(forwardedHeader) != "" {
		return peerRequest
	}
	switch service {
	// Brokers call ClusterService too. An abandon would overlook the replica of one that refused.
	case "healthz", "readyz", "metrics", varvev1connect.ClusterServiceName, varvev1connect.HealthServiceName:
		return probeRequest
	case varvev1connect.BackgroundServiceName, peerpb.BackgroundPeerServiceName:
		return probeRequest // An operator needs them most when a broker is overloaded or has no catalog.
	}
	return clientRequest
}

// NewConnLimit returns a limit of limit() connections. It registers its metrics unless
// registry is nil.
func NewConnLimit(limit func() int, registry prometheus.Registerer) *ConnLimit {
	c := &ConnLimit{
		limit: limit, all: map[net.Conn]*trackedConn{},
		shed:    prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_client_connections_shed_total", Help: "Idle client connections that were closed at the connection limit."}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_client_connections_refused_total", Help: "Requests that were refused because all allowed client connections were busy."}),
	}
	if registry != nil {
		registry.MustRegister(c.shed, c.refused,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "varve_client_connections", Help: "Open client connections."}, func() float64 {
				c.mu.Lock()
				defer c.mu.Unlock()
				return float64(len(c.all) - c.peers)
			}),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "varve_client_connections_limit", Help: "Client connections that the limit on open files allows."}, func() float64 {
				return float64(limit())
			}))
	}
	return c
}

// SpareConns returns how many connections a ConnLimit accepts above its limit.
func SpareConns(limit int) int { return min(max(limit/32, 4), 256) }

type trackedKey struct{}

// Apply makes a server that has not begun to serve keep the limit. It returns the listener to serve.
func (c *ConnLimit) Apply(s *HTTPServer, l net.Listener) net.Listener {
	connContext, next := s.ConnContext, s.Handler
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(connContext(ctx, conn), trackedKey{}, c.add(conn))
	}
	s.ConnState = c.changed
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == link.BrokersPath { // idle clients wait here, so the connection stays idle
			c.serveIdle(w, r, next)
			return
		}
		t, kind := r.Context().Value(trackedKey{}).(*trackedConn), kindOf(r)
		spare, refusal := c.begin(t, kind)
		if spare {
			w.Header().Set("Connection", "close")
		}
		if refusal != nil {
			c.refused.Inc()
			c.Refuse.write(w, r, refusal)
			return
		}
		defer c.end(t, kind)
		next.ServeHTTP(w, r)
	})
	ctx, cancel := context.WithCancel(context.Background())
	return &limitedListener{Listener: l, conns: c, closed: ctx.Done(), cancel: cancel}
}

// serveIdle serves a request that clients can do without, unless memory is short.
func (c *ConnLimit) serveIdle(w http.ResponseWriter, r *http.Request, next http.Handler) {
	c.mu.Lock()
	short := c.lacksMemory()
	c.mu.Unlock()
	if !short {
		next.ServeHTTP(w, r)
		return
	}
	if r.ProtoMajor == 1 { // Other calls share a connection of HTTP/2.
		w.Header().Set("Connection", "close")
	}
	c.Refuse.write(w, r, errConnectionMemory)
}

var errConnectionMemory = &meta.Throttled{RetryAfter: time.Second, Why: "the broker has no memory for more client connections"}

// lacksMemory reports whether there are more connections than ByMemory allows. c.mu is held.
func (c *ConnLimit) lacksMemory() bool { return c.ByMemory != nil && len(c.all)-c.peers > c.ByMemory() }

func (c *ConnLimit) add(conn net.Conn) *trackedConn {
	c.shedTo(c.limit() - 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &trackedConn{conn: conn, since: time.Now()}
	c.all[conn], t.idle = t, c.idle.PushBack(t)
	return t
}

// shedTo closes idle connections until at most n are left, and reports whether it got there.
func (c *ConnLimit) shedTo(n int) bool {
	for {
		c.mu.Lock()
		reached, oldest := len(c.all)-c.peers <= n, c.idle.Front()
		if reached || oldest == nil || time.Since(oldest.Value.(*trackedConn).since) < shedAfter {
			c.mu.Unlock()
			return reached
		}
		t := oldest.Value.(*trackedConn)
		c.update(t, func() { t.gone = true })
		c.mu.Unlock()
		c.shed.Inc()
		_ = t.conn.Close() // the server's goroutine for it ends with a read error
	}
}

// begin counts a request, or reports that it must be refused. A spare connection must be closed
// after the request: if it were used often, it would never be idle long enough to be shed.
func (c *ConnLimit) begin(t *trackedConn, kind requestKind) (spare bool, refusal error) {
	limit := c.limit()
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.gone || kind == clientRequest && !t.placed && c.taken >= limit {
		return true, meta.Errorf(meta.ErrUnavailable, "the broker has reached its limit of %d client connections: try again, or raise its limit on open files", limit)
	}
	if kind == clientRequest && !t.placed {
		if c.lacksMemory() {
			return true, errConnectionMemory
		}
		t.placed = true
		c.taken++
	}
	c.update(t, func() { t.requests[kind]++ })
	return kind == probeRequest && !t.placed && len(c.all)-c.peers > limit, nil
}

func (c *ConnLimit) end(t *trackedConn, kind requestKind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(t, func() {
		t.requests[kind]--
		t.gone = t.gone || t.hijacked // a link ends with its request
	})
}

func (c *ConnLimit) changed(conn net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.all[conn]; t != nil {
		c.update(t, func() { t.hijacked, t.gone = state == http.StateHijacked, state == http.StateClosed })
	}
}

// update applies a change to a connection and keeps the counts and the idle list in step.
// c.mu is held.
func (c *ConnLimit) update(t *trackedConn, change func()) {
	if t.gone {
		return
	}
	c.peers -= min(t.requests[peerRequest], 1)
	if t.idle != nil {
		c.idle.Remove(t.idle)
		t.idle = nil
	}
	if change(); t.gone {
		delete(c.all, t.conn)
		if t.placed {
			c.taken--
		}
		return
	}
	c.peers += min(t.requests[peerRequest], 1)
	if t.requests == [requestKinds]int{} {
		t.idle, t.since = c.idle.PushBack(t), time.Now()
	}
}

// limitedListener leaves connections in the kernel's backlog while the spare ones are in use.
type limitedListener struct {
	net.Listener
	conns  *ConnLimit
	closed <-chan struct{}
	cancel context.CancelFunc
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		if limit := l.conns.limit(); l.conns.shedTo(limit + SpareConns(limit) - 1) {
			return l.Listener.Accept()
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-l.closed:
			return nil, net.ErrClosed
		}
	}
}

func (l *limitedListener) Close() error {
	l.cancel()
	return l.Listener.Close()
}
