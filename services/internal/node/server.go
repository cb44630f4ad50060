package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/feature/push"
	"github.com/varve-io/varve/services/internal/node/backend"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/protocol/console"
	varvehttp "github.com/varve-io/varve/services/internal/protocol/http"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

const (
	// handOverWait is how long other brokers may take to become leaders of this broker's shards.
	handOverWait = 3 * time.Second
	// failureWait is how long requests in progress may take to finish after the server has failed.
	failureWait = 2 * time.Second
)

// server is a node behind its listeners.
type server struct {
	node   *Node
	cfg    *run.Config
	log    *slog.Logger
	ports  *ports
	remote *remote
	peers  *peer.Node // set when the broker opens
	edge   *connect.Server
	rest   *varvehttp.Server
	kafka  *kafka.Server // nil without --kafka-listen
	calls  atomic.Int64  // client requests in progress

	stopping atomic.Bool // other brokers must not count on this one

	pushOptions push.Options
	pushes      *push.Service // set when the edge opens

	catalog CatalogStore                   // set when the node has opened
	monitor atomic.Pointer[health.Monitor] // set when the edge opens
}

// Serve runs a server until ctx ends, which stops it gracefully, or until a part fails. It calls
// ready with the listening address once requests are answered. When it returns, no listener, lock
// or goroutine of the server is left, unless the catalog's storage has failed. If o.KV is set, it must be a [CatalogStore].
func Serve(ctx context.Context, o Options, ready func(address string)) error {
	return unlessStuck(o.Config.Data, func(opened func(CatalogStore)) error {
		o.opened = func(s *etcdkv.Store) { opened(s) }
		return serve(ctx, o, ready)
	})
}

func serve(ctx context.Context, o Options, ready func(address string)) (err error) {
	s := &server{cfg: o.Config, log: o.Logger}
	if err := checkAccess(s.cfg); err != nil {
		return &run.UsageError{Err: err}
	}
	if o.providers, err = loadProviders(s.cfg, s.log); err != nil {
		return &run.UsageError{Err: err}
	}
	if s.pushOptions, err = pushOptions(&o); err != nil {
		return &run.UsageError{Err: err}
	}
	source, err := backend.LoadCerts(s.cfg, s.log)
	if err != nil {
		return err
	}
	if o.certificates, err = loadClientRules(s.cfg, source); err != nil {
		return &run.UsageError{Err: err}
	}
	// An address in use is the cheapest mistake to detect, so the addresses are taken first.
	if s.ports, err = listen(o, source); err != nil {
		return err
	}
	s.remote = newRemote(peer.NewDialer(peer.DialOptions{Reach: s.cfg.Reach, DialContext: o.DialContext, Certs: source, Credential: s.peerCredential}))
	o.transport = tuned(o.TuneTransport, s.transport())
	s.node = New(o)
	s.node.Registry.MustRegister(s.remote.failures)
	if s.node.certs = source; source != nil {
		s.node.Registry.MustRegister(source)
		s.node.Group.Go("certificates", source.Run)
	}
	if s.cfg.TLS.Permissive {
		s.log.Warn("--permissive accepts plaintext and requests without a token: remove it when all brokers and clients use TLS and tokens")
	}
	defer func() {
		s.ports.close()
		err = errors.Join(err, s.node.Close())
		if s.pushes != nil {
			s.pushes.Stop(0)
		}
		s.remote.dialer.Close()
	}()
	advertised, err := s.cfg.Advertised(s.ports.address())
	if err != nil {
		return err
	}
	if s.cfg.UnreachableByPeers(advertised) {
		s.log.Warn("this broker advertises a loopback address, which other machines cannot reach: set --listen or --advertise", "address", advertised)
	}
	tracer, stopTracing, err := s.cfg.Tracer(ctx, o.Version, s.log, s.node.Registry)
	if err != nil {
		return err
	}
	defer stopTracing()
	startup := s.ports.accept(s.node.Group, s.node.Registry, s.node.Memory, s.node.Authority, &catchUp{monitor: &s.monitor})
	s.node.step = startup.Step
	if err := s.node.Open(ctx, s.cfg.WithScheme(advertised)); err != nil {
		return cmp.Or(context.Cause(ctx), err) // A signal during the start is not a failure.
	}
	handler, err := s.openProtocols(advertised)
	if err != nil {
		return err
	}
	startup.Finish(connect.Traced(tracer, handler))
	s.log.Info("serving", "address", s.ports.address(), "data", s.cfg.Data, "objects", s.node.Backend.Bucket.Location())
	ready(s.ports.address())
	return s.wait(ctx)
}

// openProtocols builds the client protocols on the open node, begins to serve Kafka clients, and
// returns the handler of the public listener.
func (s *server) openProtocols(advertised string) (_ http.Handler, err error) {
	o := s.node.opts
	s.catalog = s.node.Backend.KV.(CatalogStore)
	service := s.openEdge()
	var kafkaAddress string
	if s.ports.kafka != nil {
		if kafkaAddress, err = s.openKafka(service, advertised); err != nil {
			return nil, err
		}
	}
	if o.Built != nil {
		o.Built(Parts{Node: s.node, API: service, Edge: s.edge, REST: s.rest, Kafka: s.kafka})
	}
	if s.kafka != nil {
		s.serveKafka()
		s.log.Info("serving Kafka clients", "address", s.ports.kafka.listener.Addr().String(), "advertised", kafkaAddress)
		if o.KafkaReady != nil {
			o.KafkaReady(kafkaAddress)
		}
	}
	handler := s.withStreams(s.handler())
	if o.WrapHandler != nil {
		handler = o.WrapHandler(handler)
	}
	return handler, nil
}

// transport reaches the other brokers over the network.
func (s *server) transport() Transport {
	return Transport{
		Probe: s.remote.probe, Survey: s.remote.survey, Capture: s.remote.capture, Mover: s.remote, Unhealthy: s.unhealthy,
		Connect: func(self peer.Identity, h peer.Handler, group *run.Group) broker.Network {
			s.peers = peer.New(peer.Options{Self: self, Handler: h, Group: group, Logger: s.log, Dialer: s.remote.dialer})
			return s.peers
		},
		Load: connect.NewPeers(s.remote.dialer).Load,
	}
}

// openEdge builds the client protocols and the health metrics on the open node.
func (s *server) openEdge() *facade.Service {
	n := s.node
	peers := connect.NewPeers(s.remote.dialer)
	service := s.openAPI(peers)
	requests := n.Memory.Account(memory.Requests).Max()
	s.edge = connect.New(tuned(n.opts.TuneEdge, connect.Options{
		Service: service, Peers: peers, Logger: s.log, Registry: n.Registry, Arriving: requests, Memory: n.Memory,
	}))
	s.rest = varvehttp.New(tuned(n.opts.TuneREST, varvehttp.Options{
		Service: service, Logger: s.log, Registry: n.Registry, Memory: s.edge.Memory(), MemoryLimit: requests,
		Detour: s.edge.Detour,
	}))
	s.monitor.Store(service.Monitor())
	n.Group.Go("demotion", s.releaseClients)
	n.Group.Go("horizon", s.advanceHorizon)
	metrics := health.NewMetrics(service.Monitor())
	n.Group.Go("health", metrics.Run)
	n.Registry.MustRegister(metrics)
	return service
}

// handler answers the requests of clients and of other brokers.
func (s *server) handler() http.Handler {
	mux := http.NewServeMux()
	// A server with TLS and no broker certificate has no other brokers.
	if s.node.certs.Mutual() || !s.cfg.TLS.Enabled() {
		mux.Handle(s.brokersOnly(s.peers.Service()))
		mux.Handle(s.brokersOnly("GET "+probePath, http.HandlerFunc(s.answerProbe)))
		mux.Handle(s.brokersOnly("POST "+archivePath, http.HandlerFunc(s.answerArchive)))
		mux.Handle(s.brokersOnly("GET "+peer.CallPath, s.counted(http.HandlerFunc(s.edge.ServeForwarded))))
	}
	console.Register(mux)
	s.node.opts.providers.Register(mux, s.node.Authority.SignIns())
	mux.Handle("/", s.counted(s.edge.Handler()))
	return mux
}

// counted makes a stopping server keep its connections to other brokers until the handler has returned.
func (s *server) counted(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.calls.Add(1)
		defer s.calls.Add(-1)
		next.ServeHTTP(w, r)
	})
}

// withStreams serves the URLs of streams, and passes other requests to next. A ServeMux would
// redirect a name such as "a//b" to another stream.
func (s *server) withStreams(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !varvehttp.Serves(r) {
			next.ServeHTTP(w, r)
			return
		}
		s.calls.Add(1)
		defer s.calls.Add(-1)
		s.rest.ServeHTTP(w, r)
	})
}

// wait returns when the server has stopped, because ctx ended or because a part failed.
func (s *server) wait(ctx context.Context) error {
	etcd, asked := s.catalog, ctx.Done()
	var delayed <-chan time.Time
	var again <-chan struct{}
	for {
		select {
		case <-asked:
			s.log.Info("stopping", "why", context.Cause(ctx).Error())
			if s.cfg.ShutdownDelay == 0 {
				return s.stop()
			}
			s.log.Info("reporting not ready, and serving until --shutdown-delay has passed or another signal arrives", "delay", s.cfg.ShutdownDelay)
			s.edge.AnnounceStop()
			asked, delayed, again = nil, time.After(s.cfg.ShutdownDelay), run.NextSignal(ctx)
		case <-delayed:
			return s.stop()
		case <-again:
			return s.stop()
		case <-s.node.Group.Context().Done():
			s.drain(failureWait)
			return s.node.Group.Wait()
		case <-etcd.Failed():
			s.drain(failureWait)
			if errors.Is(etcd.Err(), etcdkv.ErrRemoved) {
				return etcd.Err()
			}
			return catalogFailure(s.cfg.Data, etcd.Err())
		}
	}
}

// stop stops gracefully. Archiving may take three quarters of the shutdown timeout, and clients half of it.
// Each step leaves time for the log.
func (s *server) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ShutdownTimeout)
	defer cancel()
	if etcd := s.node.Backend.Etcd; etcd != nil {
		// When a whole cluster stops, the last brokers have no catalog. Closing the log does not need one.
		etcd.PrepareClose()
	}
	s.pushes.Stop(s.cfg.ShutdownTimeout / 8)
	deadline, _ := ctx.Deadline()
	archiving, endArchiving := context.WithDeadline(ctx, deadline.Add(-s.cfg.ShutdownTimeout/4))
	defer endArchiving()
	whole, unarchived := s.archiveBeforeStop(archiving)
	if !whole {
		handing, endHanding := context.WithTimeout(ctx, time.Until(deadline)/3)
		defer endHanding()
		s.handOver(handing, s.node.Broker.HandOver)
	}
	s.drain(min(s.cfg.ShutdownTimeout/2, time.Until(deadline)*2/3))
	err := s.node.Stop(ctx)
	return errors.Join(s.node.Group.Wait(), err, unarchived)
}

// handOver calls pass with at most a quarter of the shutdown timeout. Without a catalog, pass
// uses all the time it gets, and the log must still be closed afterwards.
func (s *server) handOver(ctx context.Context, pass func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, min(handOverWait, s.cfg.ShutdownTimeout/4))
	defer cancel()
	pass(ctx)
}

// drain refuses new requests and waits for those in progress. It closes the connections that
// are still open after the given time.
func (s *server) drain(wait time.Duration) {
	var closing sync.WaitGroup
	defer closing.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	s.edge.Drain()
	closing.Go(func() {
		// Requests in progress may still need the other brokers.
		s.ports.kafka.await(ctx)
		for s.calls.Load() > 0 && ctx.Err() == nil {
			time.Sleep(5 * time.Millisecond)
		}
		s.peers.Close()
	})
	s.ports.shutdown(ctx)
}
