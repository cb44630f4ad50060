package adminapi

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/tableapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Peers makes this broker's calls to other brokers about themselves.
type Peers interface {
	StatsPeers
	QuotaPeers
	UsagePeers
	BackgroundPeers
	// FaultyReplicas gets the replicas of another broker that do not count toward a quorum.
	FaultyReplicas(ctx context.Context, of api.Registration) ([]WaitingShard, error)
}

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	RepairShard(context.Context, RepairRequest) (Repair, error)
	RepairDamage(context.Context, RepairDamageRequest) (Repair, error)
}

// Options configure a [Service]. All are required.
type Options struct {
	Peers          Peers
	CatalogMembers CatalogMembers
	Monitor        *health.Monitor
	Jobs           *job.Registry

	// BucketRequests counts the requests of this process, and ListBucket lists the whole bucket.
	BucketRequests func() BucketRequests
	ListBucket     BucketLister
	// DiskFree returns the free bytes of the log's volume.
	DiskFree func() (uint64, error)

	Groups       groupapi.Service
	Queues       queueapi.Service
	Tables       tableapi.Service
	Transactions transactionapi.Service
}

type state struct {
	core    *api.Core
	broker  *broker.Broker
	catalog *catalog.Catalog
	opts    Options

	quotaReports chan struct{} // Holds one element for each call of [Quotas.Get] that is measuring.
	stateScan    sync.Mutex    // One such call at a time looks at all shards of the broker.

	// unrecorded has the revocations that this broker has reported as not yet in the bucket, so that a repetition can succeed.
	unrecorded *ttlcache.Cache[revokeRequest, access.Revocation]
}

// Service converts to each group of operations of this package, such as [Cluster].
type Service struct{ *state }

// New returns a service. It starts no goroutine.
func New(core *api.Core, o Options) Service {
	return Service{&state{
		core: core, broker: core.Broker, catalog: core.Catalog, opts: o,
		quotaReports: make(chan struct{}, 4),
		unrecorded:   ttlcache.New[revokeRequest, access.Revocation](24*time.Hour, 1000),
	}}
}
