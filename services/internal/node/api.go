package node

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/api/migrateapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/api/tableapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/tiering/bucket"
)

// APIOptions are the inputs of the API that a test may change; see [Hooks.TuneAPI].
type APIOptions struct {
	Peers      facade.Peers
	Authority  *access.Authority
	Authorizer access.Authorizer
	Throttle   time.Duration
	Versioned  bucket.Versioned

	// These are described in the options of each service. Zero selects the default.
	TableMemory, GroupMemory, QueueMemory int64
	ChunkRanges                           int
}

// openAPI builds the services of the API, and starts their background work.
func (s *server) openAPI(peers facade.Peers) *facade.Service {
	n := s.node
	o := tuned(n.opts.TuneAPI, APIOptions{Peers: peers, Authority: n.Authority, Versioned: n.Backend.Bucket.Versioned})
	var p facade.Parts
	// The quotas come first, but only the last service can measure a namespace.
	measure := func(ctx context.Context, streams []catalog.StreamRow, adjacent bool) ([]quota.StreamSize, error) {
		return p.Admin.StreamSizes(ctx, streams, adjacent)
	}
	p.Core = api.New(api.Options{
		Broker: n.Broker, Catalog: n.Backend.Catalog, Quotas: quota.NewRegistry(n.Backend.Catalog, measure),
		Forwarder: func(hop api.Hop) any { return o.Peers.Forwarder(hop) },
		Authority: o.Authority, Authorizer: o.Authorizer, Logger: s.log, Now: n.opts.Now, Throttle: o.Throttle, Memory: n.Memory,
	})
	s.buildFeatures(&p, o)
	feeds := p.Feeds.Start()
	p.Monitor = s.newMonitor(&p, o.Peers, feeds)
	p.Admin = s.newAdmin(&p, o.Peers)

	s.pushes = p.Queues.StartPushes()
	n.Broker.Observe(observer{p.Tables, p.Queues, p.Transactions, p.Feeds})
	n.Group.Go("feeds", func(context.Context) error { return feeds.Run() })
	n.Group.Go("groups", p.Groups.Run)
	n.Group.Go("transactions", p.Transactions.Run)
	n.Group.Go("queues", p.Queues.Run)
	n.Registry.MustRegister(feeds, p.Core.Server().RetryMetrics())
	n.Registry.MustRegister(slices.Concat(p.Groups.Metrics(), p.Transactions.Metrics(), p.Queues.Metrics(), p.Tables.Metrics())...)
	n.runQuotas(p.Core.Quotas)
	return facade.New(p)
}

// buildFeatures builds the services for applications, each after those that it uses.
func (s *server) buildFeatures(p *facade.Parts, o APIOptions) {
	pushes := s.pushOptions
	pushes.Account = s.node.Memory.Account(memory.Pushes)
	p.Groups = groupapi.New(p.Core, groupapi.Options{Memory: o.GroupMemory, GroupRetention: s.cfg.Kafka.GroupRetention})
	p.Queues = queueapi.New(p.Core, queueapi.Options{ListQueues: p.Groups.QueuesOf, Memory: o.QueueMemory, Push: pushes})
	p.Core.Leaders = p.Queues.Leaders()
	p.Transactions = transactionapi.New(p.Core, transactionapi.Options{
		Memory: p.Groups.Pool(), MaxTimeout: s.cfg.Kafka.MaxTransactionTimeout, ChunkRanges: o.ChunkRanges,
	})
	p.Groups.Connect(p.Queues, p.Transactions)
	p.Tables = tableapi.New(p.Core, o.TableMemory)
	p.Feeds = feedapi.New(p.Core)
	p.Copies = migrateapi.New(p.Core, migrateapi.Options{Store: s.node.Broker.Store()})
	records := recordapi.Options{Transactions: p.Transactions, Feeds: p.Feeds, Unfinished: p.Groups.Unfinished}
	if s.cfg.DirectReads {
		records.Presigner = s.node.Backend.Bucket.Presigner
	}
	p.Records = recordapi.New(p.Core, records)
	figures := func(ctx context.Context, streams []api.Stream) ([][]adminapi.ShardStats, error) {
		return p.Admin.ShardFigures(ctx, streams) // It is built later.
	}
	p.Streams = streamapi.New(p.Core, streamapi.Options{Queues: p.Queues, Feeds: p.Feeds, Records: p.Records, Figures: figures, CheckTable: p.Tables.CheckTable, Versioned: o.Versioned})
}

func (s *server) newAdmin(p *facade.Parts, peers facade.Peers) adminapi.Service {
	n, b := s.node, s.node.Backend
	return adminapi.New(p.Core, adminapi.Options{
		Peers: peers, CatalogMembers: s.catalog, Monitor: p.Monitor, Jobs: n.Jobs,
		BucketRequests: func() adminapi.BucketRequests { return adminapi.BucketRequests(b.Bucket.Requests()) },
		ListBucket:     b.Bucket.List,
		DiskFree:       func() (uint64, error) { return n.opts.FS.Free(filepath.Join(s.cfg.Data, "wal")) },
		Groups:         p.Groups, Queues: p.Queues, Tables: p.Tables, Transactions: p.Transactions,
	})
}

func (s *server) newMonitor(p *facade.Parts, peers facade.Peers, feeds *feed.Service) *health.Monitor {
	n := s.node
	return health.New(health.Options{
		Broker: n.Broker, Catalog: n.Backend.Catalog, Ask: peers.BrokerHealth,
		Bucket: n.Backend.Bucket.Err, Rebalancing: n.rebalancing, CatalogDiskFull: n.catalogDiskFull, SignIn: n.Authority.SignInProblems,
		Transactions: p.Transactions.Coordinator().Problem, Feeds: feeds.Reports, Pushes: p.Queues.PushProblems,
		Limits: func(limits *fill.Survey) { s.surveyLimits(p, limits) },
		CatalogMember: func() (health.CatalogMember, bool) {
			stats, ok := s.catalog.Stats()
			return health.CatalogMember(stats), ok
		},
	})
}

// surveyLimits adds the limits of the parts above the broker.
func (s *server) surveyLimits(p *facade.Parts, limits *fill.Survey) {
	const groupWait = 250 * time.Millisecond // For groups that are being stored.
	ctx, cancel := context.WithTimeout(p.Core.Draining, groupWait)
	defer cancel()
	p.Groups.Survey(ctx, limits)
	p.Queues.Survey(limits)
	p.Tables.Survey(limits)
	p.Core.Quotas.Survey(limits)
	s.node.Authority.Survey(limits)
	s.node.surveyDisks(limits)
}

// The aliases give the fields of observer different names.
type (
	tables       = tableapi.Service
	queues       = queueapi.Service
	transactions = transactionapi.Service
	sources      = feedapi.Service
)

// observer implements [broker.Observer].
type observer struct {
	tables
	queues
	transactions
	sources
}
