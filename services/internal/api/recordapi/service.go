package recordapi

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/tiering/bucket"
)

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	// Append is given an encoded batch and a shard, never plain records.
	Append(context.Context, AppendRequest) (AppendResult, error)
	Read(context.Context, ReadRequest) (*Page, error)
	CheckTail(context.Context, api.ShardRef) (ShardEnds, error)
	Trim(context.Context, TrimRequest) (ShardEnds, error)
	Fence(context.Context, FenceRequest) (FenceResult, error)
}

// Options configure a [Service]. Transactions and Feeds are required.
type Options struct {
	Transactions transactionapi.Service
	Feeds        feedapi.Service
	// Unfinished is needed by reads with a [GroupReader].
	Unfinished UnfinishedFunc
	// Presigner lets clients fetch archived records from the bucket. If it is nil, they fetch them from this broker.
	Presigner bucket.Presigner
}

type state struct {
	core         *api.Core
	broker       *broker.Broker
	catalog      *catalog.Catalog
	transactions transactionapi.Service
	feeds        feedapi.Service
	unfinished   UnfinishedFunc
	presigner    bucket.Presigner
	codec        *api.BatchCodec
	answerSlots  sync.Pool // Of *answerSlot.

	barriers       *ttlcache.Cache[barrierKey, *barrier]
	secretSegments *ttlcache.Cache[string, bool]              // The results of mayHoldSecret, by key.
	leaderless     *ttlcache.Cache[meta.ShardID, struct{}]    // The shards for which confirmedStart has timed out lately.
	largeBatches   *ttlcache.Cache[meta.StreamName, struct{}] // The streams of which a forwarded read has lately met a batch above a page.
	queued         *ttlcache.Cache[meta.ShardID, struct{}]    // The first shards of streams that lately had a queue which keeps its jobs.
	inherited      *ttlcache.Cache[meta.ShardID, struct{}]    // The last shard of each growth whose shards have their fence.
	unrecorded     *ttlcache.Cache[meta.ShardID, struct{}]    // The shards with a confirmed trim that the bucket may lack.
}

// Service gives out the operations on records.
type Service struct{ *state }

// New returns a service. It starts no goroutine.
func New(core *api.Core, o Options) Service {
	return Service{&state{
		core: core, broker: core.Broker, catalog: core.Catalog,
		transactions: o.Transactions, feeds: o.Feeds, presigner: o.Presigner, codec: api.NewBatchCodec(core.Memory),
		unfinished:     o.Unfinished,
		answerSlots:    sync.Pool{New: newAnswerSlot},
		barriers:       ttlcache.New[barrierKey, *barrier](keepBarriers, maxBarriers),
		secretSegments: ttlcache.New[string, bool](time.Hour, 10_000),
		queued:         ttlcache.New[meta.ShardID, struct{}](10*time.Second, 10_000),
		largeBatches:   ttlcache.New[meta.StreamName, struct{}](time.Minute, 10_000),
		leaderless:     ttlcache.New[meta.ShardID, struct{}](5*time.Second, 10_000),
		inherited:      ttlcache.New[meta.ShardID, struct{}](time.Hour, 10_000),
		unrecorded:     ttlcache.New[meta.ShardID, struct{}](24*time.Hour, 10_000),
	}}
}
