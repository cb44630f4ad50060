package streamapi

import (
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

// Options configure a [Service]. Queues and Feeds are required.
type Options struct {
	Queues queueapi.Service
	Feeds  feedapi.Service
	// Versioned is the bucket, if its store can keep old versions of objects.
	Versioned bucket.Versioned
}

type state struct {
	core      *api.Core
	broker    *broker.Broker
	catalog   *catalog.Catalog
	queues    queueapi.Service
	feeds     feedapi.Service
	versioned bucket.Versioned
	// folded saves each page of a purge from reading all folded tombstones.
	folded *ttlcache.Cache[foldedPrefix, map[meta.StreamName]meta.Incarnation]
}

// Service converts to [Streams] and to [Namespaces].
type Service struct{ *state }

// New returns a service. It starts no goroutine.
func New(core *api.Core, o Options) Service {
	return Service{&state{
		core: core, broker: core.Broker, catalog: core.Catalog, queues: o.Queues, feeds: o.Feeds, versioned: o.Versioned,
		folded: ttlcache.New[foldedPrefix, map[meta.StreamName]meta.Incarnation](time.Minute, 4),
	}}
}
