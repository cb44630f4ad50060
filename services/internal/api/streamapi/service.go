package streamapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/tiering/bucket"
)

// Records is what the operations on streams need of their shards. It authorizes nothing.
type Records interface {
	// InheritFence gives the added shards of a stream their fence, and returns the row that records it.
	InheritFence(context.Context, catalog.StreamRow) (catalog.StreamRow, error)
	// OffsetAt returns the first offset of a shard whose append time is not before a time, or its tail.
	OffsetAt(context.Context, meta.ShardID, time.Time) (meta.Offset, error)
}

// Figures returns the figures of each shard of some streams, and wakes none. It authorizes nothing.
type Figures func(context.Context, []api.Stream) ([][]broker.ShardStats, error)

// Options configure a [Service]. All fields but Versioned are required.
type Options struct {
	Queues  queueapi.Service
	Feeds   feedapi.Service
	Records Records
	Figures Figures
	// CheckTable fails if a compacted stream has records that it would ignore as a table.
	CheckTable func(context.Context, api.Caller, catalog.StreamRow) error
	// Versioned is the bucket, if its store can keep old versions of objects.
	Versioned bucket.Versioned
}

type state struct {
	core      *api.Core
	broker    *broker.Broker
	catalog   *catalog.Catalog
	queues    queueapi.Service
	feeds     feedapi.Service
	records   Records
	figures   Figures
	versioned bucket.Versioned
	// unrecorded has the deletes that this broker has reported as not yet in the bucket, so that a repetition can succeed.
	// A name without a stream stands for a namespace.
	unrecorded *ttlcache.Cache[meta.StreamName, meta.Incarnation]

	checkTable func(context.Context, api.Caller, catalog.StreamRow) error
	// folded saves each page of a purge from reading all folded tombstones.
	folded *ttlcache.Cache[foldedPrefix, map[meta.StreamName]meta.Incarnation]
}

// Service converts to [Streams] and to [Namespaces].
type Service struct{ *state }

// New returns a service. It starts no goroutine.
func New(core *api.Core, o Options) Service {
	return Service{&state{
		checkTable: o.CheckTable,
		core:       core, broker: core.Broker, catalog: core.Catalog, queues: o.Queues, feeds: o.Feeds, versioned: o.Versioned,
		records: o.Records, figures: o.Figures,
		unrecorded: ttlcache.New[meta.StreamName, meta.Incarnation](24*time.Hour, 10_000),
		folded:     ttlcache.New[foldedPrefix, map[meta.StreamName]meta.Incarnation](time.Minute, 4),
	}}
}
