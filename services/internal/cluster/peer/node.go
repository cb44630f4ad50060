package peer

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/cenkalti/backoff/v5"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/base/parse"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// Options say who a node is. All but Logger are required.
type Options struct {
	Self    Identity
	Handler Handler
	Group   *run.Group // owns the node's goroutines
	Logger  *slog.Logger
	Dialer  *Dialer
}

// Node is a [Transport] over the network. Of two brokers the one with the lower name
// opens a stream for each lane: a link, or a Connect call where that can't be had.
//
//	unknown --Know--> trying --hello both ways--> exchanging --broken--> trying, after a while
type Node struct {
	peerpb.UnimplementedPeerServiceHandler
	o       Options
	buffers *batch.Pool // that messages are read into

	ctx    context.Context // ends with the group, or with Close
	cancel context.CancelFunc

	mu     sync.Mutex
	routes map[meta.BrokerID]*route
	starts map[meta.StorageID]started
}

// route is what leads to one broker.
type route struct {
	address string
	lanes   [lanes]*lane
	forget  context.CancelFunc // ends the dialling
}

// Lender is a [Handler] that provides the memory which messages are read into.
type Lender interface{ Buffers() *batch.Pool }

// New makes a node that knows nobody yet.
func New(o Options) *Node {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	n := &Node{o: o, buffers: new(batch.Pool), routes: map[meta.BrokerID]*route{}, starts: map[meta.StorageID]started{}}
	if lender, ok := o.Handler.(Lender); ok {
		n.buffers = lender.Buffers()
	}
	n.ctx, n.cancel = context.WithCancel(o.Group.Context())
	return n
}

// Close ends all connections, as a broker does that stops.
func (n *Node) Close() { n.cancel() }

// Service is what the broker's port must serve for the others.
func (n *Node) Service() (path string, h http.Handler) {
	path, next := peerpb.NewPeerServiceHandler(n, parse.HandlerOption(), connect.WithCompression("gzip", nil, nil), connect.WithReadMaxBytes(maxMessage))
	return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := Admit(r.Context(), ""); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		if r.URL.Path == linkPath {
			n.linked(w, r)
			return
		}
		reads := &reads{control: http.NewResponseController(w)}
		defer reads.over()
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), readsKey{}, reads)))
	})
}

// Know says which other brokers there are, and which address each advertises. The
// connection to one that is not named any more ends.
func (n *Node) Know(brokers map[meta.BrokerID]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, l := range n.routes {
		if address, ok := brokers[id]; !ok || address != l.address {
			l.forget()
			for _, lane := range l.lanes {
				lane.close() // also of a stream that the other broker opened: it opens another
			}
			delete(n.routes, id)
		}
	}
	for id, address := range brokers {
		if id != n.o.Self.Member.Broker && n.routes[id] == nil {
			n.routes[id] = n.newRoute(id, address)
		}
	}
}

func (n *Node) newRoute(id meta.BrokerID, address string) *route {
	l := &route{address: address, forget: func() {}}
	for i := range l.lanes {
		l.lanes[i] = newLane()
	}
	if id < n.o.Self.Member.Broker {
		return l // it calls us
	}
	ctx, cancel := context.WithCancel(n.ctx)
	l.forget = cancel
	for i := range l.lanes {
		n.o.Group.Go("peer "+string(id), func(context.Context) error {
			n.dial(ctx, id, l, i)
			return nil
		})
	}
	return l
}

// Send is [Transport.Send]. To a broker that nobody told of it sends nothing.
func (n *Node) Send(to meta.BrokerID, m Message) {
	n.mu.Lock()
	l := n.routes[to]
	n.mu.Unlock()
	if l == nil {
		return
	}
	if len(m.Entries) > 0 {
		l.lanes[bulk].add(m)
	} else {
		l.lanes[control].add(m)
	}
}

// Reaches reports whether there is a connection to a broker, or was one a moment ago.
func (n *Node) Reaches(id meta.BrokerID) bool {
	n.mu.Lock()
	l := n.routes[id]
	n.mu.Unlock()
	return l != nil && l.lanes[control].served()
}

// Connected reports whether there is a connection to a broker now.
func (n *Node) Connected(id meta.BrokerID) bool {
	n.mu.Lock()
	l := n.routes[id]
	n.mu.Unlock()
	return l != nil && l.lanes[control].connected()
}

// dial keeps a lane open, until ctx ends.
func (n *Node) dial(ctx context.Context, id meta.BrokerID, l *route, lane int) {
	waits := backoff.NewExponentialBackOff()
	waits.InitialInterval, waits.MaxInterval = 20*time.Millisecond, time.Second
	lost, told := time.Now(), ""
	for ctx.Err() == nil {
		met, err := n.visit(ctx, id, l, lane)
		if ctx.Err() != nil {
			return
		}
		if met {
			waits.Reset()
			lost, told = time.Now(), ""
		}
		if why := err.Error(); lane == control && why != told && time.Since(lost) > tellAfter {
			told = why
			n.o.Logger.Warn("cannot connect to a broker; retrying", "broker", id, "address", n.o.Dialer.Client(laneLink, id, l.address).Address(), "error", err)
		}
		select {
		case <-time.After(waits.NextBackOff()):
		case <-ctx.Done():
		}
	}
}

// tellAfter is how long a broker may be away before that is worth a line.
const tellAfter = 3 * time.Second

// open opens a stream to a broker.
func (n *Node) open(ctx context.Context, id meta.BrokerID, address string) (stream, error) {
	s, err := n.link(ctx, n.o.Dialer.Client(laneLink, id, address))
	if err == nil || link.Unreachable(err) {
		return s, err
	}
	return n.call(ctx, n.o.Dialer.Client(laneCall, id, address))
}

// visit opens a lane and serves it until it breaks.
func (n *Node) visit(ctx context.Context, id meta.BrokerID, l *route, lane int) (met bool, err error) {
	s, err := n.open(ctx, id, l.address)
	if err != nil {
		return false, err
	}
	defer s.stop()
	from, _, err := n.hear(ctx, s, n.hello(lane))
	if err == nil && from.Member.Broker != id {
		err = meta.Invalidf("broker %s answered at the address of broker %s: check --advertise and --reach", from.Member.Broker, id)
	}
	if err != nil {
		return false, err
	}
	return true, n.exchange(ctx, l.lanes[lane], from, s)
}

// answer serves a lane that another broker opened.
func (n *Node) answer(ctx context.Context, s stream) (met bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	from, lane, err := n.hear(ctx, s, nil)
	if err != nil {
		return false, err
	}
	n.mu.Lock()
	l := n.routes[from.Member.Broker]
	n.mu.Unlock()
	if l == nil {
		return false, fmt.Errorf("broker %s is not registered, or this broker has not seen its registration yet", from.Member.Broker)
	}
	if err := s.greet(n.hello(lane)); err != nil {
		return false, err
	}
	return true, n.exchange(ctx, l.lanes[lane], from, s)
}

// helloTimeout is how long the other side may take to say who it is.
const helloTimeout = 5 * time.Second

// hear learns who is at the other end, after saying first, unless that is nil.
func (n *Node) hear(ctx context.Context, s stream, first *peerpb.PeerHello) (from Identity, lane int, err error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.stop)()
	if first != nil {
		if err := s.greet(first); err != nil {
			return from, 0, err
		}
	}
	hello, err := s.greeting()
	if err == nil && first == nil { // The dialer has checked the name of a broker that it called.
		err = Admit(ctx, hello.GetBroker())
	}
	if err == nil {
		from, err = n.meet(hello)
	}
	return from, int(hello.GetLane()), err
}
