package facade

import (
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/api/migrateapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/api/tableapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// Service is the API of one broker. It is safe for concurrent use.
//
// Its exported fields, apart from Server, hold the operations, each of which takes an [api.Caller].
type Service struct {
	api.Server

	Records      recordapi.Records
	Streams      streamapi.Streams
	Namespaces   streamapi.Namespaces
	Folders      streamapi.Folders
	Groups       groupapi.Groups
	Consumers    groupapi.Consumers
	Classic      groupapi.Classic
	Queues       queueapi.Queues
	QueueListing queueapi.Listing
	Feeds        feedapi.Feeds
	Tables       tableapi.Tables
	Transactions transactionapi.Transactions
	Copies       migrateapi.Copies

	Cluster    adminapi.Cluster
	Background adminapi.Background
	Shards     adminapi.Shards
	Snapshots  adminapi.Snapshots
	Backup     adminapi.Backup
	Quotas     adminapi.Quotas
	Tokens     adminapi.Tokens
	Stats      adminapi.Stats
	Usage      adminapi.Usage

	monitor *health.Monitor
}

// Parts are the services of which a [Service] consists. All of them have the same core.
type Parts struct {
	Core    *api.Core
	Monitor *health.Monitor

	Records      recordapi.Service
	Streams      streamapi.Service
	Groups       groupapi.Service
	Queues       queueapi.Service
	Feeds        feedapi.Service
	Tables       tableapi.Service
	Transactions transactionapi.Service
	Copies       migrateapi.Copies
	Admin        adminapi.Service
}

// New returns the operations of the parts.
func New(p Parts) *Service {
	return &Service{
		Server:  p.Core.Server(),
		monitor: p.Monitor,

		Records:      recordapi.Records(p.Records),
		Streams:      streamapi.Streams(p.Streams),
		Namespaces:   streamapi.Namespaces(p.Streams),
		Folders:      streamapi.NewFolders(p.Core),
		Groups:       groupapi.Groups(p.Groups),
		Consumers:    groupapi.Consumers(p.Groups),
		Classic:      groupapi.Classic(p.Groups),
		Queues:       queueapi.Queues(p.Queues),
		QueueListing: p.Queues.Listing(),
		Feeds:        feedapi.Feeds(p.Feeds),
		Tables:       tableapi.Tables(p.Tables),
		Transactions: transactionapi.Transactions(p.Transactions),
		Copies:       p.Copies,

		Cluster:    adminapi.Cluster(p.Admin),
		Background: adminapi.Background(p.Admin),
		Shards:     adminapi.Shards(p.Admin),
		Snapshots:  adminapi.Snapshots(p.Admin),
		Backup:     adminapi.Backup(p.Admin),
		Quotas:     adminapi.Quotas(p.Admin),
		Tokens:     adminapi.Tokens(p.Admin),
		Stats:      adminapi.Stats(p.Admin),
		Usage:      adminapi.Usage(p.Admin),
	}
}

// NewFetcher returns a fetcher, which the caller must close.
func (s *Service) NewFetcher(o recordapi.FetcherOptions) *recordapi.Fetcher {
	return recordapi.Service(s.Records).NewFetcher(o)
}

// Monitor returns the monitor behind the health operations.
func (s *Service) Monitor() *health.Monitor { return s.monitor }
