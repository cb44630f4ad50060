package feedapi

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/feed"
)

type state struct {
	core    *api.Core
	broker  *broker.Broker
	catalog *catalog.Catalog
	feeds   *feed.Service
	// feedLeaders saves a broker without a replica of a shard from reading the catalog for every call.
	feedLeaders *ttlcache.Cache[meta.ShardID, *meta.NotLeader]
}

// Service is what the server and other operations use of this package. Its methods authorize nothing unless they say so.
type Service struct{ *state }

// New returns a service. Nothing is copied before [Service.Start].
func New(core *api.Core) Service {
	return Service{&state{
		core: core, broker: core.Broker, catalog: core.Catalog,
		feedLeaders: ttlcache.New[meta.ShardID, *meta.NotLeader](time.Second, 10_000),
	}}
}

// Start gives the broker its part of all feeds, and returns that. The caller runs it, and calls Start before the first operation.
func (s Service) Start() *feed.Service {
	s.feeds = s.broker.NewFeeds(feedCluster(s))
	return s.feeds
}
