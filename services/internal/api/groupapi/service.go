package groupapi

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/internallog"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
)

// Options configure a [Service]. The zero value is ready.
type Options struct {
	// Memory limits the groups that this broker coordinates. The default is the maximum of their row of the memory.
	Memory int64
	// GroupRetention is how long Kafka clients must not have used a group before it may be evicted. Zero means never.
	GroupRetention time.Duration
}

type state struct {
	core         *api.Core
	broker       *broker.Broker
	catalog      *catalog.Catalog
	opts         Options
	queues       queueapi.Service
	transactions transactionapi.Service

	coordinator *group.Coordinator
	groupLog    *internallog.Log
	commits     commitsInFlight
	evicting    sync.Map                          // The keys are the groups that are being evicted.
	flatNames   *ttlcache.Cache[string, []string] // By namespace, for the patterns of members.
}

// Service is what the server and other operations use of this package. Its methods authorize nothing unless they say so.
type Service struct{ *state }

// New returns a service, which needs [Service.Connect] before its first operation. Members expire only
// while [Service.Run] runs.
func New(core *api.Core, o Options) Service {
	s := &state{core: core, broker: core.Broker, catalog: core.Catalog, opts: o}
	s.flatNames = ttlcache.New[string, []string](flatNamesAge, 64)
	s.groupLog = internallog.New(core.Broker, group.LogName, group.Partitions)
	s.coordinator = group.New(group.Options{
		Log: s.groupLog, Catalog: s.groupLog, Logger: core.Logger,
		Memory: core.SharedLimit(memory.Groups, o.Memory), Account: core.Memory.Account(memory.Groups),
		Time: func() meta.Micros { return s.broker.Clock().LikelyTime() },
	})
	return Service{s}
}

// Connect sets the services that a commit needs. They are built later, from [Service.Pool] and [Service.QueuesOf].
func (s Service) Connect(queues queueapi.Service, transactions transactionapi.Service) {
	s.queues = queues
	s.transactions = transactions
}

// Pool returns the limit that groups share with transactional ids.
func (s Service) Pool() *share.Pool { return s.coordinator.Pool() }

// Run runs the coordinator until ctx ends.
func (s Service) Run(ctx context.Context) error {
	var coordinating sync.WaitGroup
	defer coordinating.Wait()
	coordinating.Go(func() { s.coordinator.Run(ctx) })
	return s.sweepGroups(ctx)
}

// Metrics returns the metrics of the coordinator.
func (s Service) Metrics() []prometheus.Collector { return s.coordinator.Metrics() }

// Survey adds the limits of the groups that this broker coordinates.
func (s Service) Survey(ctx context.Context, limits *fill.Survey) { s.coordinator.Survey(ctx, limits) }

// Memory returns what a namespace holds of the limit on groups and transactional ids.
func (c Service) Memory(namespace string) share.Usage { return c.coordinator.Memory(namespace) }
