package api

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// Server has what a protocol needs beside the operations: the server's lifecycle, probes and routing. None of
// it needs authorization.
type Server struct{ core *Core }

// Server returns the methods of the core that protocols may use.
func (c *Core) Server() Server { return Server{c} }

// Watch reports the changes of a shard that this broker leads.
type Watch = reader.Watch

// Watch lets an authorized reader wait at the tail without a goroutine. It returns nil unless this
// broker leads the shard. The function changed may be called under the shard's lock, and must not block.
// The reader must also read at least once in every [Server.RenewalInterval].
func (s Server) Watch(id meta.ShardID, changed func()) *Watch {
	return s.core.Broker.Reads().Watch(id, changed)
}

// RenewalInterval returns how often a stream must be read so that its TTL does not pass.
func (s Server) RenewalInterval(st *Stream) time.Duration {
	return s.core.Broker.Expiry().Interval(&st.StreamRow)
}

// ChargeCopy charges a namespace for records that were read once and go to one more authorized
// reader. It waits for as long as the rate of bytes out requires.
func (s Server) ChargeCopy(ctx context.Context, namespace string, bytes int) error {
	return s.core.Pause(ctx, s.core.ChargeOut(namespace, bytes))
}

// StreamDefaults returns the settings that apply where neither a stream nor its namespace has any.
func (s Server) StreamDefaults() StreamConfig {
	return s.core.Broker.Streams().Effective(catalog.StreamRow{}, catalog.NamespaceConfig{}).Effective
}

// ReplicationFactor returns the number of replicas that a new shard gets now.
func (s Server) ReplicationFactor() int { return s.core.Broker.ReplicationFactor() }

// ClusterSize returns the number of brokers. Those that are down count if the shards need them.
func (s Server) ClusterSize() int { return s.core.Broker.Brokers() }

// BeginResponse returns the context in which operations charge what they load to a new response. The protocol
// releases that once it has sent or copied the result.
func (s Server) BeginResponse(ctx context.Context) (context.Context, *budget.Response) {
	return s.core.responses.Begin(ctx)
}

// ErrStopping ends sessions when the server stops.
var ErrStopping = meta.Errorf(meta.ErrUnavailable, "the server is stopping: reconnect to it or to another broker")

// Drain ends waiting reads and refuses new work, so that clients move to other brokers while
// the appends in flight finish.
func (s Server) Drain() {
	s.core.drain() // Readers must see the reason when the broker wakes them.
	s.core.Broker.Drain()
}

// Draining returns a context that ends when [Server.Drain] is called.
func (s Server) Draining() context.Context { return s.core.Draining }

// ClusterName returns the name by which clients tell this cluster from others.
func (s Server) ClusterName() string { return s.core.Broker.ClusterName() }

// BrokerID returns the id of this broker.
func (s Server) BrokerID() meta.BrokerID { return s.core.Self().Broker }

// Registration is what a running broker has published about itself in the catalog.
type Registration = catalog.BrokerRow

// Registered returns the running brokers from this broker's cache, and a channel that is closed
// when they may have changed.
func (s Server) Registered() ([]Registration, <-chan struct{}) {
	return s.core.Broker.Registry().Watch()
}

// Address returns the address that a broker advertises, or "" if that broker is not registered.
func (s Server) Address(id meta.BrokerID) string { return s.core.Broker.Registry().Address(id) }
