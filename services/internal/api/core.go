package api

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Options configure a [Core]. Broker, Catalog, Quotas and Forwarder are required.
type Options struct {
	Broker  *broker.Broker
	Catalog *catalog.Catalog
	Quotas  *quota.Registry
	// Forwarder returns the client for one forwarded request; see [OrForward].
	Forwarder func(Hop) any

	Authority  *access.Authority // Nil if the server does not use tokens.
	Authorizer access.Authorizer // The default is the Authority, or else access.AllowAll.
	Logger     *slog.Logger
	Now        func() time.Time
	// Throttle is the longest time that an append waits for space in the logs. The default is 30 s.
	Throttle time.Duration
	// Memory is charged for tables, groups, queues and the work of requests. Nil means no limit.
	Memory *memory.Controller
}

// Leaders makes the calls to a shard's leader that no client's request stands for. [queue.Service] implements it,
// because released brokers have these calls in the protocol of queues.
type Leaders interface {
	// Archive waits until shards are archived, and ignores failures.
	Archive(ctx context.Context, q queue.Ref, shards ...meta.ShardID)
	// Ends returns the first and the next offset of a shard.
	Ends(ctx context.Context, id meta.ShardID) (start, tail meta.Offset, _ error)
}

// Core has the steps that all operations share. Only the packages with operations use it. It is safe for
// concurrent use.
type Core struct {
	Options
	// Leaders must be set before the first operation.
	Leaders Leaders
	// Draining ends when [Server.Drain] is called.
	Draining context.Context
	Retries  RetryCounters

	drain     context.CancelFunc
	responses *budget.Responses
	series    series
	announced announcements
	cluster   func() string // The name of the cluster, which is formatted once.
}

// New returns a core. It starts no goroutine.
func New(o Options) *Core {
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
	c := &Core{Options: o, Retries: newRetryCounters(), responses: budget.NewResponses(o.Memory), announced: newAnnouncements()}
	c.cluster = sync.OnceValue(o.Broker.ClusterName)
	c.Draining, c.drain = context.WithCancel(context.Background())
	return c
}

// SharedLimit returns the memory that the namespaces share for a use: the given limit unless it is zero, and
// otherwise the maximum of the use. The result is zero if there is no limit.
func (c *Core) SharedLimit(use memory.Use, given int64) int64 {
	if most := c.Memory.Account(use).Max(); given == 0 && most != memory.Unlimited {
		return most
	}
	return given
}
