package api

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/health"
	"github.com/varve-io/varve/services/internal/feed"
	"github.com/varve-io/varve/services/internal/group"
	"github.com/varve-io/varve/services/internal/limit/budget"
	"github.com/varve-io/varve/services/internal/limit/fill"
	"github.com/varve-io/varve/services/internal/limit/memory"
	"github.com/varve-io/varve/services/internal/push"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/table"
	"github.com/varve-io/varve/services/internal/transaction"
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering/bucket"
)

// Options configure a [Service]. Broker, Catalog, CatalogMembers and Peers are required.
type Options struct {
	Broker         *broker.Broker
	Catalog        *catalog.Catalog
	CatalogMembers CatalogMembers
	Peers          Peers

	Authority  *access.Authority // Nil if the server does not use tokens.
	Authorizer access.Authorizer // The default is the Authority, or else access.AllowAll.
	Logger     *slog.Logger
	Now        func() time.Time
	// Throttle is the longest time that an append waits for space in the logs. The default is 30 s.
	Throttle time.Duration
	// Memory is charged for tables, groups, queues and the work of requests. Nil means no limit.
	Memory *memory.Controller
	// TableMemory limits the keys of the tables that this broker leads; see [table.Options]. The default is the maximum of its row.
	TableMemory int64
	// GroupMemory and QueueMemory do the same for the groups that it coordinates and the queues that it leads.
	GroupMemory, QueueMemory int64
	// Push says which URLs queues may call.
	Push push.Options
	// GroupRetention is how long Kafka clients must not have used a group before it may be evicted. Zero means never.
	GroupRetention time.Duration
	// MaxTransactionTimeout is the longest timeout that a producer may ask for. The default is 15 minutes.
	MaxTransactionTimeout time.Duration
	// ChunkRanges is how many aborted ranges leave a shard's state at a time. The default, which is also the
	// maximum, is [participant.ChunkRanges].
	ChunkRanges int
	// Presigner lets clients fetch archived records from the bucket. If it is nil, they fetch
	// them from this broker.
	Presigner bucket.Presigner
	// Versioned is the bucket, if its store can keep old versions of objects.
	Versioned bucket.Versioned
	// BucketRequests and ListBucket are required by [Usage].
	BucketRequests func() BucketRequests
	ListBucket     BucketLister
	// Jobs has the background jobs of this broker. [Background] requires it.
	Jobs *job.Registry
	// DiskFree returns the free bytes of the log's volume. [Stats.Rates] requires it.
	DiskFree func() (uint64, error)
	// SurveyDisks and CatalogDiskFull describe the disks for the broker's health. Each may be nil.
	SurveyDisks     func(*fill.Survey)
	CatalogDiskFull func() bool

	CatalogMember func() (health.CatalogMember, bool) // See health.Options.CatalogMember.
	BucketError   func() error                        // See health.Options.Bucket.
	Rebalancing   func() Rebalancing                  // See health.Options.Rebalancing.
}

// Service is the API of one broker. It is safe for concurrent use.
//
// Its fields hold the operations, each of which takes a principal. Its own methods are for the
// server's lifecycle, probes and routing, and need no authorization.
type Service struct {
	Records    Records
	Groups     Groups
	Consumers  Consumers
	Classic    Classic
	Tables     Tables
	Namespaces Namespaces
	Queues     Queues
	Feeds      Feeds
	Streams    Streams
	Shards     Shards
	Snapshots  Snapshots
	Cluster    Cluster
	Stats      Stats
	Tokens     Tokens
	Quotas     Quotas
	Backup     Backup
	Usage      Usage
	Background Background

	Transactions Transactions

	core  *core
	drain context.CancelFunc
}

// core is the state and the steps that all operations share.
type core struct {
	coordinator *group.Coordinator
	groupLog    *internalLog
	commits     commitsInFlight
	evicting    sync.Map                          // The keys are the groups that are being evicted.
	flatNames   *ttlcache.Cache[string, []string] // By namespace, for the patterns of members.

	transactions   *transaction.Coordinator
	transactionLog *internalLog
	held           heldMetric

	opts       Options
	broker     *broker.Broker
	catalog    *catalog.Catalog
	monitor    *health.Monitor
	queues     *queue.Service
	positioned *ttlcache.Cache[shardGroup, struct{}] // The groups for which extendQueue has nothing to do.

	secretSegments *ttlcache.Cache[string, bool] // The results of mayHoldSecret, by key.
	queueHost      *queueHost
	feeds          *feed.Service
	pushes         *pushHost
	backlogs       *backlogMetrics
	tracker        workerTracker
	tables         *table.Service
	leaderless     *ttlcache.Cache[meta.ShardID, struct{}] // The shards for which confirmedStart has timed out lately.
	draining       context.Context
	quotas         quotas
	retries        retryMetrics
	responses      *budget.Responses
	series         series
}

// New returns a service. It starts no goroutine.
func New(o Options) *Service {
	if o.Authorizer == nil && o.Authority != nil {
		o.Authorizer = o.Authority
	} else if o.Authorizer == nil {
		o.Authorizer = access.AllowAll{}
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Throttle <= 0 {
		o.Throttle = defaultThrottle
	}
	if o.ChunkRanges <= 0 || o.ChunkRanges > participant.ChunkRanges {
		o.ChunkRanges = participant.ChunkRanges
	}
	o.TableMemory = cmp.Or(o.TableMemory, sharedLimit(o.Memory.Account(memory.TableKeys)))
	o.GroupMemory = cmp.Or(o.GroupMemory, sharedLimit(o.Memory.Account(memory.Groups)))
	o.QueueMemory = cmp.Or(o.QueueMemory, sharedLimit(o.Memory.Account(memory.Queues)))
	draining, drain := context.WithCancel(context.Background())
	c := &core{opts: o, broker: o.Broker, catalog: o.Catalog, draining: draining, retries: newRetryMetrics()}
	c.responses = budget.NewResponses(o.Memory)
	c.quotas = newQuotas(c)
	c.feeds = o.Broker.NewFeeds(feedCluster{c})
	c.pushes, c.backlogs = newPushHost(c), newBacklogMetrics(c)
	c.coordinator = newCoordinator(c)
	c.transactions = newTransactions(c)
	c.monitor = health.New(health.Options{
		Transactions: c.transactions.Problem, Limits: c.surveyLimits, CatalogDiskFull: o.CatalogDiskFull, SignIn: o.Authority.SignInProblems,
		Broker: o.Broker, Catalog: o.Catalog, CatalogMember: o.CatalogMember, Bucket: o.BucketError, Rebalancing: o.Rebalancing, Feeds: c.feeds.Reports,
		Ask: func(ctx context.Context, of Registration) (BrokerHealth, error) { return o.Peers.BrokerHealth(ctx, of) },

		Pushes: c.pushes.problems,
	})
	c.flatNames = ttlcache.New[string, []string](flatNamesAge, 64)
	c.leaderless = ttlcache.New[meta.ShardID, struct{}](5*time.Second, 10_000)
	return &Service{
		Consumers: Consumers{c},
		Classic:   Classic{c}, Transactions: Transactions{c},

		Background: Background{c},

		Records: Records{core: c, codec: newBatchCodec(o.Memory)}, Groups: Groups{c}, Namespaces: Namespaces{c}, Streams: Streams{c},
		Shards: Shards{c}, Snapshots: Snapshots{c}, Cluster: Cluster{c}, Stats: Stats{c},
		Tables: newTables(c),
		Tokens: Tokens{c},
		Queues: newQueues(c),
		Feeds:  Feeds{c},
		Quotas: Quotas{c},
		Usage:  Usage{c},
		Backup: Backup{c},
		core:   c, drain: drain,
	}
}

// sharedLimit returns the limit that the namespaces share for a row, or zero if there is none.
func sharedLimit(a *memory.Account) int64 {
	if a.Max() == memory.Unlimited {
		return 0
	}
	return a.Max()
}

// BeginResponse returns the context in which operations charge what they load to a new response. The protocol
// releases that once it has sent or copied the result.
func (s *Service) BeginResponse(ctx context.Context) (context.Context, *budget.Response) {
	return s.core.responses.Begin(ctx)
}

// Observer returns what the server passes to [broker.Broker.Observe].
func (s *Service) Observer() broker.Observer { return observer{s.core} }

// ErrStopping ends sessions when the server stops.
var ErrStopping = meta.Errorf(meta.ErrUnavailable, "the server is stopping: reconnect to it or to another broker")

// Drain ends waiting reads and refuses new work, so that clients move to other brokers while
// the appends in flight finish.
func (s *Service) Drain() {
	s.drain() // Readers must see the reason when the broker wakes them.
	s.core.broker.Drain()
}

// Draining returns a context that ends when [Service.Drain] is called.
func (s *Service) Draining() context.Context { return s.core.draining }

// Monitor returns the monitor behind the health operations, for exporting its metrics.
func (s *Service) Monitor() *health.Monitor { return s.core.monitor }

// Readiness returns the reasons why this broker is not ready, and warnings that do not affect
// its readiness.
func (s *Service) Readiness() (reasons, warnings []string) { return s.core.monitor.Readiness() }

// ClusterName returns the name by which clients tell this cluster from others.
func (s *Service) ClusterName() string { return s.core.broker.ClusterName() }

// BrokerID returns the id of this broker.
func (s *Service) BrokerID() meta.BrokerID { return s.core.self().Broker }

// Registration is what a running broker has published about itself in the catalog.
type Registration = catalog.BrokerRow

// Registered returns the running brokers from this broker's cache, and a channel that is closed
// when they may have changed.
func (s *Service) Registered() ([]Registration, <-chan struct{}) {
	return s.core.broker.Registry().Watch()
}

// Address returns the address that a broker advertises, or "" if that broker is not registered.
func (s *Service) Address(id meta.BrokerID) string { return s.core.broker.Registry().Address(id) }

func (c *core) self() meta.Member {
	self, _ := c.broker.Identity()
	return self
}
