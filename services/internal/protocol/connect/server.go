package connect

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"runtime/debug"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
	"github.com/varve-io/varve/services/internal/security/access"
)

// maxMessage bounds a request. It fits the largest batch in base64 and the fields around it.
const maxMessage = 6 << 20

// defaultArriving is the default of [Options.Arriving].
const defaultArriving = 256 << 20

// Options configure a [Server]. Service and Peers are required.
type Options struct {
	Service  *facade.Service
	Peers    *Peers // The service's own. Relayed requests are dialed in the same way.
	Logger   *slog.Logger
	Registry *prometheus.Registry // The source of /metrics, which also gets the server's metrics; may be nil.
	Write    time.Duration        // The longest time that a client may take to accept one step of a response. The default is 60 s.
	Upload   time.Duration        // The longest time that one step of a request may take to arrive. The default is 60 s.
	Arriving int64                // The most memory for all arriving requests. The default is 256 MiB.
	Memory   *memory.Controller   // It is charged for requests and batches. If it is nil, Arriving also bounds the batches that wait in links.
}

// Server serves an facade.Service as the protobuf package varve.v1.
type Server struct {
	opts    Options
	api     *facade.Service
	drain   context.Context // Ends when the server begins to stop.
	batches batch.Pool      // Reusable memory for the batches of sessions.
	health  *grpchealth.StaticChecker
	calls   *prometheus.HistogramVec
	failed  *prometheus.CounterVec

	arriving gauge           // The bytes of requests that are arriving.
	backlogs *memory.Account // The bytes of batches that wait in links.
	claimed  gauge           // The bytes that were allocated before they arrived.
}

// New returns a server.
func New(o Options) *Server {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Write <= 0 {
		o.Write = time.Minute
	}
	if o.Upload <= 0 {
		o.Upload = time.Minute
	}
	if o.Arriving <= 0 {
		o.Arriving = defaultArriving
	}
	s := &Server{opts: o, api: o.Service, drain: o.Service.Draining()}
	s.arriving.n.Account = o.Memory.Account(memory.Requests)
	s.claimed.n.Account = o.Memory.Account(memory.ArrivingBatches)
	s.backlogs = cmp.Or(o.Memory.Account(memory.WaitingBatches), memory.NewAccount(max(o.Arriving, backlogBytes)))
	s.calls = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "varve_rpc_seconds", Help: "Duration of unary calls and of sessions.", Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10),
	}, []string{"procedure"})
	s.failed = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_rpc_failures_total", Help: "Calls that ended in an error.",
	}, []string{"procedure", "code"})
	if o.Registry != nil {
		o.Registry.MustRegister(s.calls, s.failed, o.Peers.declined)
	}
	s.health = grpchealth.NewStaticChecker(services...)
	return s
}

var services = []string{
	varvev1connect.GrowthServiceName, varvev1connect.FeedServiceName, varvev1connect.FeedPatternServiceName, varvev1connect.PrefixServiceName,
	varvev1connect.ListingServiceName, varvev1connect.MigrationServiceName,
	varvev1connect.ClosingServiceName, varvev1connect.WholeStreamServiceName,
	varvev1connect.QuotaServiceName,
	varvev1connect.ConsumerServiceName,
	varvev1connect.QueueServiceName, varvev1connect.JobServiceName, varvev1connect.BacklogServiceName, varvev1connect.PushServiceName,
	varvev1connect.StreamServiceName, varvev1connect.CatalogServiceName, varvev1connect.ClusterServiceName, varvev1connect.GroupServiceName,
	varvev1connect.BackupServiceName, varvev1connect.BackgroundServiceName,
	varvev1connect.HealthServiceName, varvev1connect.RecoveryServiceName, varvev1connect.StatsServiceName, varvev1connect.TableServiceName,
	varvev1connect.TokenServiceName, varvev1connect.TransactionServiceName, varvev1connect.UsageServiceName,
}

// Handler serves everything on one port.
func (s *Server) Handler() http.Handler {
	options := append(codecs(),
		// Batches are compressed once, by their producer.
		connect.WithCompression("gzip", nil, nil),
		connect.WithInterceptors(&watcher{s}),
		connect.WithRecover(func(_ context.Context, spec connect.Spec, _ http.Header, p any) error {
			s.opts.Logger.Error("a handler panicked", "procedure", spec.Procedure, "panic", p, "stack", string(debug.Stack()))
			return errPanic
		}),
	)
	mux := http.NewServeMux()
	mount := func(path string, h http.Handler) { mux.Handle(path, h) }
	mount(varvev1connect.NewStreamServiceHandler(&streamService{s}, options...))
	mount(varvev1connect.NewGroupServiceHandler(&groupService{s}, options...))
	mount(varvev1connect.NewQuotaServiceHandler(&quotaService{s}, options...))
	mount(varvev1connect.NewConsumerServiceHandler(&consumerService{s}, options...))
	mount(peerpb.NewGroupPeerServiceHandler(&consumerService{s}, options...))
	mount(varvev1connect.NewTransactionServiceHandler(&transactionService{s}, options...))
	mount(peerpb.NewTransactionPeerServiceHandler(&transactionService{s}, options...))
	mount(varvev1connect.NewTableServiceHandler(&tableService{s}, options...))
	mount(varvev1connect.NewQueueServiceHandler(&queueService{s}, options...))
	mount(varvev1connect.NewJobServiceHandler(&queueService{s}, options...))
	mount(varvev1connect.NewBacklogServiceHandler(&queueService{s}, options...))
	mount(peerpb.NewDeletePeerServiceHandler(&catalogService{s}, options...))
	mount(peerpb.NewPurgePeerServiceHandler(&queueService{s}, options...))
	mount(varvev1connect.NewPushServiceHandler(&queueService{s}, options...))
	mount(peerpb.NewQueuePeerServiceHandler(&queueService{s}, options...))
	mount(peerpb.NewActivityPeerServiceHandler(&queueService{s}, options...))
	mount(varvev1connect.NewCatalogServiceHandler(&catalogService{s}, options...))
	mount(varvev1connect.NewClusterServiceHandler(&clusterService{s}, options...))
	mount(varvev1connect.NewFeedServiceHandler(&feedService{s}, options...))
	mount(varvev1connect.NewFeedPatternServiceHandler(&feedService{s}, options...))
	mount(varvev1connect.NewPrefixServiceHandler(&prefixService{s}, options...))
	mount(varvev1connect.NewListingServiceHandler(&listingService{s}, options...))
	mount(varvev1connect.NewMigrationServiceHandler(&migrationService{s}, options...))
	mount(peerpb.NewLoadPeerServiceHandler(&statsService{s}, options...))
	mount(peerpb.NewFeedPeerServiceHandler(&feedService{s}, options...))
	mount(varvev1connect.NewGrowthServiceHandler(&growthService{s}, options...))
	mount(varvev1connect.NewClosingServiceHandler(&closingService{s}, options...))
	mount(varvev1connect.NewWholeStreamServiceHandler(&wholeStreamService{s}, options...))
	mount(varvev1connect.NewHealthServiceHandler(&healthService{s}, options...))
	mount(varvev1connect.NewBackgroundServiceHandler(&backgroundService{s}, options...))
	mount(peerpb.NewBackgroundPeerServiceHandler(&backgroundService{s}, options...))
	mount(varvev1connect.NewBackupServiceHandler(&backupService{s}, options...))
	mount(varvev1connect.NewRecoveryServiceHandler(&recoveryService{s}, options...))
	mount(varvev1connect.NewStatsServiceHandler(&statsService{s}, options...))
	mount(varvev1connect.NewTokenServiceHandler(&tokenService{s}, options...))
	mount(varvev1connect.NewUsageServiceHandler(&usageService{s}, options...))
	mount(grpchealth.NewHandler(s.health, options...))
	reflector := grpcreflect.NewStaticReflector(services...)
	mount(grpcreflect.NewHandlerV1(reflector, options...))
	mount(grpcreflect.NewHandlerV1Alpha(reflector, options...))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if s.drain.Err() != nil {
			http.Error(w, "stopping", http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	})
	mux.HandleFunc("GET /readyz", s.readyz)
	mux.Handle("GET /metrics", Require(s.api.Authority(), access.Monitor, s.Metrics()))
	mux.HandleFunc("GET "+segments, s.segment)
	mux.HandleFunc("GET "+link.AppendPath, s.link)
	return s.authenticate(s.guard(mux))
}

// Metrics serves the registry in Prometheus's text format.
func (s *Server) Metrics() http.Handler {
	if s.opts.Registry == nil {
		return http.NotFoundHandler()
	}
	return promhttp.HandlerFor(s.opts.Registry, promhttp.HandlerOpts{})
}

// errPanic wraps no known error, so it is classified as internal.
var errPanic = errors.New("a defect in the server made the call fail: see the server's log")

// AnnounceStop makes /readyz and the gRPC health check fail. Requests are still served.
func (s *Server) AnnounceStop() {
	for _, name := range append(services, "") {
		s.health.SetStatus(name, grpchealth.StatusNotServing)
	}
	s.api.Monitor().AnnounceStop()
}

// Drain makes the health check say "not serving" and refuses new work, so that
// clients move to other brokers while the calls in progress finish.
func (s *Server) Drain() {
	s.AnnounceStop()
	s.api.Drain()
	s.opts.Peers.dialer.CloseIdleConnections()
}
