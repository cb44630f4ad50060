package api

import (
	"context"
	"log/slog"
	"time"

	"github.com/varve-io/varve/services/internal/limit/budget"
	"github.com/varve-io/varve/services/internal/security/access"
)

// WithOnly returns a service that has an authorizer, and nothing in which an operation could look something up.
func WithOnly(a access.Authorizer) *Service {
	o := Options{Authorizer: a, Logger: slog.New(slog.DiscardHandler), Now: time.Now, Throttle: defaultThrottle}
	c := &core{opts: o, draining: context.Background()}
	c.responses = budget.NewResponses(nil)
	return &Service{
		Consumers: Consumers{c}, Classic: Classic{c}, Transactions: Transactions{c}, Records: Records{core: c, codec: newBatchCodec(nil)},
		Groups: Groups{c}, Namespaces: Namespaces{c}, Streams: Streams{c}, Shards: Shards{c}, Snapshots: Snapshots{c},
		Cluster: Cluster{c}, Stats: Stats{c}, Tables: Tables{c}, Tokens: Tokens{c}, Queues: Queues{core: c}, Quotas: Quotas{c},
		Usage: Usage{c}, Background: Background{c}, Backup: Backup{c}, Feeds: Feeds{c}, core: c,
	}
}
