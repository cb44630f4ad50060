package streamapi

import (
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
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
}

// Service converts to [Streams] and to [Namespaces].
type Service struct{ *state }

// New returns a service. It starts no goroutine.
func New(core *api.Core, o Options) Service {
	return Service{&state{core: core, broker: core.Broker, catalog: core.Catalog, queues: o.Queues, feeds: o.Feeds, versioned: o.Versioned}}
}
