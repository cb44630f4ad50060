package transactionapi

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/internallog"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Options configure a [Service]. Memory is required.
type Options struct {
	// Memory is the limit that transactional ids share with groups.
	Memory *share.Pool
	// MaxTimeout is the longest timeout that a producer may ask for. The default is 15 minutes.
	MaxTimeout time.Duration
	// ChunkRanges is how many aborted ranges leave a shard's state at a time. The default, which is also the
	// maximum, is [participant.ChunkRanges].
	ChunkRanges int
}

type state struct {
	core           *api.Core
	broker         *broker.Broker
	catalog        *catalog.Catalog
	opts           Options
	transactions   *transaction.Coordinator
	transactionLog *internallog.Log
	held           heldMetric
}

// Service is what the server and other operations use of this package. Its methods authorize nothing unless they say so.
type Service struct{ *state }

// New returns a service. Transactions time out only while [Service.Run] runs.
func New(core *api.Core, o Options) Service {
	if o.ChunkRanges <= 0 || o.ChunkRanges > participant.ChunkRanges {
		o.ChunkRanges = participant.ChunkRanges
	}
	s := &state{core: core, broker: core.Broker, catalog: core.Catalog, opts: o}
	s.transactionLog = internallog.New(core.Broker, transaction.LogName, transaction.Partitions)
	s.transactions = transaction.New(transaction.Options{
		Log: s.transactionLog, Host: transactionHost{s}, Logger: core.Logger, Memory: o.Memory, MaxTimeout: o.MaxTimeout,
		Time: func() meta.Micros { return s.broker.Clock().LikelyTime() },
	})
	return Service{s}
}

// Run runs the coordinator until ctx ends.
func (s Service) Run(ctx context.Context) error {
	s.transactions.Run(ctx)
	return nil
}

// Metrics returns the metrics of transactions.
func (s Service) Metrics() []prometheus.Collector { return append(s.transactions.Metrics(), &s.held) }

// Coordinator returns the coordinator, for the broker's health.
func (s Service) Coordinator() *transaction.Coordinator { return s.transactions }

// EvictIDs deletes old transactional ids of a namespace, and reports whether that has freed memory.
func (c Service) EvictIDs(ctx context.Context, namespace string) bool {
	return c.transactions.MakeRoom(ctx, namespace)
}

// Log returns the log of the coordinators.
func (c Service) Log() *internallog.Log { return c.transactionLog }
