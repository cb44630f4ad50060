package tableapi

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/table"
)

type state struct {
	core    *api.Core
	broker  *broker.Broker
	catalog *catalog.Catalog
	tables  *table.Service
}

// Service is what the server and other operations use of this package. Its methods authorize nothing unless they say so.
type Service struct{ *state }

// New returns a service. Limit bounds the keys of the tables that this broker leads, as [table.Options.Memory] does.
// Zero selects the maximum of their row of the memory.
func New(core *api.Core, limit int64) Service {
	tables := table.New(table.Options{
		Host: tableHost{core.Broker}, Now: core.Now, Views: api.NewBatchCodec(core.Memory).Views,
		Memory: core.SharedLimit(memory.TableKeys, limit), Accounts: core.Memory,
	})
	return Service{&state{core: core, broker: core.Broker, catalog: core.Catalog, tables: tables}}
}

// Metrics returns the metrics of the tables that this broker leads.
func (s Service) Metrics() []prometheus.Collector { return s.tables.Collectors() }

// Survey adds the limits of those tables.
func (s Service) Survey(limits *fill.Survey) { s.tables.Survey(limits, s.broker.IndexBytes) }

// MaintainTable is that of [broker.Observer].
func (s Service) MaintainTable(t *broker.Term, st api.Stream, shard uint32) {
	s.tables.Maintain(tableShard{t}, shardConfig(&api.Target{Stream: st}, shard))
}

// NextKeyExpiry is that of [broker.Observer].
func (s Service) NextKeyExpiry(ctx context.Context, t *broker.Term, st api.Stream, shard uint32) (meta.Micros, error) {
	return s.tables.NextExpiry(ctx, tableShard{t}, shardConfig(&api.Target{Stream: st}, shard))
}

// Memory returns what a namespace holds of the limits on keys and on request ids.
func (c Service) Memory(namespace string) (keys, requests share.Usage) {
	return c.tables.Memory(namespace)
}
