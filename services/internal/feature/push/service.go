package push

import (
	"cmp"
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

const (
	// PlaceBytes is the memory of a place. A job takes one, and another for each PlaceBytes of its value.
	PlaceBytes = 64 << 10
	// MaxPlaces is the default of [Options.Places].
	MaxPlaces = 4096
)

// Options configure a [Service]. The zero value calls no URL.
type Options struct {
	Allow   Allowlist
	Places  int             // See [Service.reserve].
	Account *memory.Account // It is charged for the places. It may be nil.
	// Dial and Lookup replace the network. Dial gets only addresses.
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Now    func() time.Time
	Logger *slog.Logger
}

// Queues is what a worker needs of the broker.
type Queues interface {
	// Await waits for a while until a shard has a job that its namespace may read.
	Await(ctx context.Context, q queue.Ref, id meta.ShardID) (ready bool, _ error)
	// Take leases jobs, and sets their ids.
	Take(ctx context.Context, q queue.Ref, id meta.ShardID, limit int) ([]Leased, error)
	// Settle and ActivePush are those of [queue.Service].
	Settle(ctx context.Context, q queue.Ref, how queue.Settlement) []error
	ActivePush(id meta.ShardID, group string) (queue.Push, bool)
}

// Leased is a job that waits for its call.
type Leased struct {
	queue.Delivery
	// Purged reports whether the source of the job was purged meanwhile. It is nil unless the stream is a feed.
	Purged func() bool
}

// Service runs the pushes of one broker. It is safe for concurrent use. It is also a prometheus.Collector.
type Service struct {
	opts      Options
	queues    Queues
	transport *http.Transport
	unpooled  *http.Transport // It opens a connection for each request.
	roots     *x509.CertPool  // Nil means those of the system.
	metrics   metrics

	stopping, aborted context.Context // No call begins after the first, and none goes on after the second.
	stop, abort       context.CancelFunc
	workers           sync.WaitGroup

	mu     sync.Mutex
	places int
	active map[queue.Ref]*activity
	idle   *ttlcache.Cache[queue.Ref, Results]
}

// activity is what the workers of one queue share. Service.mu guards it.
type activity struct {
	Results
	workers, places      int
	failingSince, warned time.Time
}

// New returns a service. It starts no goroutine.
func New(queues Queues, o Options) *Service {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.Lookup == nil {
		o.Lookup = net.DefaultResolver.LookupNetIP
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Places, o.Logger = cmp.Or(o.Places, MaxPlaces), cmp.Or(o.Logger, slog.Default())
	s := &Service{opts: o, queues: queues, metrics: newMetrics(), active: map[queue.Ref]*activity{}, idle: ttlcache.New[queue.Ref, Results](24*time.Hour, 10_000)}
	s.transport = s.newTransport()
	s.unpooled = s.newTransport()
	s.unpooled.DisableKeepAlives = true
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.aborted, s.abort = context.WithCancel(context.Background())
	return s
}

// Enabled reports whether the broker may call any URL.
func (s *Service) Enabled() bool { return len(s.opts.Allow.rules) > 0 }

// Push is the worker of a queue in a shard. It returns when needed reports false, or the broker stops.
func (s *Service) Push(ctx context.Context, q queue.Ref, id meta.ShardID, needed func() bool) {
	a := s.join(q)
	if a == nil {
		return
	}
	defer s.leave(q, a)
	w := &worker{service: s, activity: a, queue: q, id: id, held: map[*job]struct{}{}, events: make(chan func(), 64)}
	for ctx.Err() == nil && s.stopping.Err() == nil && needed() {
		w.run(ctx)
	}
}

func (s *Service) join(q queue.Ref) *activity {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil {
		return nil
	}
	if s.active[q] == nil {
		last, _ := s.idle.Get(q)
		s.active[q] = &activity{Results: last}
	}
	s.workers.Add(1)
	s.active[q].workers++
	return s.active[q]
}

func (s *Service) leave(q queue.Ref, a *activity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.workers.Done()
	if a.workers--; a.workers == 0 {
		s.idle.Put(q, a.Results)
		delete(s.active, q)
	}
}

// Stop lets the calls in flight finish for a time. It then ends the others, and postpones their jobs until
// the calls would have timed out.
func (s *Service) Stop(wait time.Duration) {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	defer time.AfterFunc(wait, s.abort).Stop()
	s.workers.Wait()
	s.transport.CloseIdleConnections()
}

// reserve takes up to n places. A queue may have a quarter of those that the others leave, so targets that hang
// cannot take all. A worker without jobs gets one in any case, from a reserve of the same size.
func (s *Service) reserve(a *activity, n int, hasNone bool) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := int(min(int64(s.opts.Places), max(s.opts.Account.Allowance()/PlaceBytes/2, 1)))
	n = max(min(n, (all-s.places+a.places)/4-a.places), 0)
	if n == 0 && hasNone && s.places+a.places < 2*all {
		n = 1
	}
	s.opts.Account.Add(int64(n) * PlaceBytes)
	s.places, a.places = s.places+n, a.places+n
	return n
}

func (s *Service) addPlaces(a *activity, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opts.Account.Add(int64(n) * PlaceBytes)
	s.places, a.places = s.places+n, a.places+n
}
