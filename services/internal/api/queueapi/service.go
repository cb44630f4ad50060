package queueapi

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/push"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	RunQueueOperation(context.Context, QueueCall) (QueueReply, error)
	// CallQueueShard is RunQueueOperation in the form that release 0.5.0 knows.
	CallQueueShard(context.Context, QueueCall) (QueueReply, error)
	QueueActivity(context.Context, QueueID) (BrokerActivity, error)
	AnnouncePurges(context.Context, []meta.Tombstone) error
}

// Options configure a [Service]. ListQueues is required.
type Options struct {
	// ListQueues returns the groups of a stream that are queues.
	ListQueues func(context.Context, meta.StreamName, meta.Incarnation) ([]string, error)
	// Memory limits the queues that this broker leads. The default is the maximum of their row of the memory.
	Memory int64
	// Push says which URLs queues may call.
	Push push.Options
}

type state struct {
	core       *api.Core
	broker     *broker.Broker
	catalog    *catalog.Catalog
	opts       Options
	queues     *queue.Service
	queueHost  *queueHost
	pushes     *pushHost
	backlogs   *backlogMetrics
	tracker    workerTracker
	eraser     *eraser
	listing    Listing
	positioned *ttlcache.Cache[shardGroup, struct{}] // The groups for which ExtendQueue has nothing to do.
}

// Service is what the server and other operations use of this package. Its methods authorize nothing unless they say so.
type Service struct{ *state }

// New returns a service. It starts no goroutine.
func New(core *api.Core, o Options) Service {
	s := &state{core: core, broker: core.Broker, catalog: core.Catalog, opts: o}
	s.positioned = ttlcache.New[shardGroup, struct{}](time.Minute, 10_000)
	s.eraser = newEraser(s)
	s.listing = newListing(core)
	s.pushes = newPushHost(s)
	s.backlogs = newBacklogMetrics(s)
	s.queueHost = &queueHost{state: s, codec: api.NewBatchCodec(core.Memory), leaders: ttlcache.New[meta.ShardID, *meta.NotLeader](time.Second, 10_000)}
	s.queues = queue.New(core.Draining, s.queueHost, core.SharedLimit(memory.Queues, o.Memory), core.Memory.Account(memory.Queues), core.Logger)
	return Service{s}
}

// Leaders returns the value for [api.Core.Leaders].
func (s Service) Leaders() api.Leaders { return s.queues }

// Listing returns the operation that finds the streams with queues.
func (s Service) Listing() Listing { return s.listing }

// Run frees the memory of workers that have gone, finishes the purges of sources and builds the index of queues, until ctx ends.
func (s Service) Run(ctx context.Context) error {
	prune := func(context.Context) error {
		s.tracker.prune()
		return nil
	}
	pruning := job.Periodic{Name: job.Queues, Pass: prune, Delay: time.Minute, Every: time.Minute}
	return job.RunAll(ctx, pruning.Run, s.eraser.run, s.listing.run)
}

// StartPushes makes the broker push jobs, and returns the service for its stop.
func (s Service) StartPushes() *push.Service {
	s.broker.StartPushes(s.pushes)
	return s.pushes.Service
}

// Metrics returns the metrics of queues and pushes, and the backlogs of groups.
func (s Service) Metrics() []prometheus.Collector {
	return []prometheus.Collector{s.queues, s.pushes.Service, s.backlogs}
}

// Survey adds the limits of the queues that this broker leads.
func (s Service) Survey(limits *fill.Survey) { s.queues.Survey(limits) }

// PushProblems returns the pushes that need an operator.
func (s Service) PushProblems() []problem.Problem { return s.pushes.problems() }

// ResumeQueue is that of [broker.Observer].
func (s Service) ResumeQueue(q queue.Ref, id meta.ShardID) { s.queues.Resume(q, id) }

// Memory returns what a namespace holds of the limit on queues.
func (c Service) Memory(namespace string) share.Usage { return c.queues.Memory(namespace) }
