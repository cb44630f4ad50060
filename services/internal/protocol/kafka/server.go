package kafka

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
)

// shedAfter is how long a connection must have been idle before it may be closed for another.
const shedAfter = 500 * time.Millisecond

// Options configure a [Server]. Service, Host and Port are required.
type Options struct {
	Service *facade.Service
	// Host and Port are the address that clients are told.
	Host string
	Port uint16
	// Namespace is the namespace of a connection whose token does not select one. The default is
	// meta.DefaultNamespace.
	Namespace string
	// MemoryLimit bounds the memory of all requests and responses in flight. The default is 256 MiB.
	MemoryLimit int64
	// Account is charged for that memory. It may be nil.
	Account *memory.Account
	// MaxConnections returns the limit on open connections. If it is nil, there is none.
	MaxConnections func() int
	// Buffers is the reusable memory for Produce requests and Fetch responses. It may be nil.
	Buffers *batch.Pool
	// AnyReplicationFactor lets a topic ask for more replicas than there are brokers, so that a program
	// with the settings of production runs against a development server.
	AnyReplicationFactor bool

	Logger   *slog.Logger
	Registry prometheus.Registerer // May be nil.
}

// Server answers Kafka clients.
type Server struct {
	api     *facade.Service
	log     *slog.Logger
	opts    Options
	routes  map[kmsg.Key]*route
	memory  budget.Pool
	metrics metrics
	listing *semaphore.Weighted                               // See maxListings.
	known   atomic.Pointer[map[meta.BrokerID]api.KafkaBroker] // What the brokers have announced.
	warning *rate.Limiter                                     // Limits the log lines that clients can cause.

	names      *ttlcache.Cache[nameHash, meta.StreamName] // See topic_ref.go.
	inSessions atomic.Int64                               // The partitions of all fetch sessions.

	mu       sync.Mutex
	conns    map[*conn]struct{}
	open     bool // The broker is a member of the cluster and has announced its address.
	accepted uint64
}

// New returns a server. It starts no goroutine.
func New(o Options) *Server {
	o.Namespace = cmp.Or(o.Namespace, meta.DefaultNamespace)
	o.MemoryLimit = cmp.Or(o.MemoryLimit, 256<<20)
	o.Buffers = cmp.Or(o.Buffers, new(batch.Pool))
	if o.MaxConnections == nil {
		o.MaxConnections = func() int { return math.MaxInt }
	}
	s := &Server{
		api: o.Service, log: cmp.Or(o.Logger, slog.Default()), opts: o,
		routes: map[kmsg.Key]*route{}, conns: map[*conn]struct{}{}, warning: rate.NewLimiter(1, 10),
		listing: semaphore.NewWeighted(maxListings), names: ttlcache.New[nameHash, meta.StreamName](topicNameTTL, maxTopicNames),
	}
	s.memory.Account = o.Account
	s.known.Store(new(map[meta.BrokerID]api.KafkaBroker))
	for _, r := range apiTable() {
		r.shape = parseShape(shapes[r.key])
		s.routes[r.key] = &r
	}
	s.metrics = newMetrics(s)
	return s
}

// Serve answers the clients of l, and closes l. After [facade.Service.Drain] it returns when the
// requests in progress are answered. When ctx ends, it closes all connections at once. It returns
// an error only if l was closed by another goroutine.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	accepting, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(s.api.Draining(), stop)()
	tasks.Go(func() {
		<-accepting.Done()
		_ = l.Close()
	})
	m := membership{server: s}
	m.check(accepting)
	tasks.Go(func() { m.follow(accepting) })
	for {
		socket, err := l.Accept()
		switch {
		case err == nil:
			if c := s.admit(ctx, socket); c != nil {
				tasks.Go(c.serve)
			}
		case accepting.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default: // The process may have run out of file descriptors.
			s.warn("accepting a Kafka connection failed", "error", err)
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// admit returns the connection for a new socket, or closes the socket and returns nil.
func (s *Server) admit(ctx context.Context, socket net.Conn) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepted++
	c := newConn(ctx, s, socket, "kafka/"+strconv.FormatUint(s.accepted, 10))
	switch {
	case !s.open:
		c.abort(errNotMember)
	case len(s.conns) >= s.opts.MaxConnections() && !s.shed():
		c.abort(errConnectionLimit)
	default:
		s.conns[c] = struct{}{}
		return c
	}
	return nil
}

// shed closes the connection that has been idle longest, and reports whether there was one. It
// prefers one that has not logged in. The caller holds s.mu.
func (s *Server) shed() bool {
	var victim *conn
	var longest time.Duration
	for c := range s.conns {
		idle := c.idle()
		if idle >= shedAfter && !c.admitted.Load() {
			victim = c
			break
		}
		if idle >= shedAfter && idle > longest {
			victim, longest = c, idle
		}
	}
	if victim == nil {
		return false
	}
	delete(s.conns, victim)
	victim.abort(errConnectionLimit)
	return true
}

// setOpen starts or stops serving. Stopping closes all connections, so that clients ask another broker.
func (s *Server) setOpen(open bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open = open; !open {
		for c := range s.conns {
			c.abort(errNotMember)
		}
	}
}

func (s *Server) forget(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// warn logs a line that clients can cause, unless there have been many.
func (s *Server) warn(message string, args ...any) {
	if s.warning.Allow() {
		s.log.Warn(message, args...)
	}
}
