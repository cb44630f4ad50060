package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/storage/repair"
)

// Cluster is what a broker needs to work together with others. All fields but Zone
// and Duty are required.
type Cluster struct {
	Zone   string
	Copies int // of a shard, where there are as many brokers
	// Connect makes the way to the other brokers, once this one knows who it is.
	Connect func(self peer.Identity, h peer.Handler) Network
	// Place chooses the members of a shard that is formed; the first should lead.
	Place func(id meta.ShardID, brokers []catalog.BrokerRow, copies int) []meta.Member
	// PlaceAmong is Place that also gets the rows of all the stream's shards. It may be nil.
	PlaceAmong func(id meta.ShardID, stream []catalog.ShardRow, brokers []catalog.BrokerRow, copies int) []meta.Member
	// Successor chooses whom a shard's next epoch is granted.
	Successor func(row catalog.ShardRow, brokers []catalog.BrokerRow, not meta.BrokerID) (catalog.BrokerRow, bool)
	// Survey asks another broker for its copy of a shard; nil where it holds none.
	Survey func(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*repair.Copy, error)
	// Capture asks another broker for shards that it leads, see [snapshot.Service.Capture].
	Capture func(ctx context.Context, of catalog.BrokerRow, ids []meta.ShardID) ([]snapshot.Captured, error)
	// Fitness knows which brokers are demoted. If it is nil, none is.
	Fitness *fitness.Monitor
	// Lease is [membership.Options.Lease], and may be zero.
	Lease time.Duration
	// Duty runs while the broker is registered, on its lease.
	Duty func(ctx context.Context, s *catalog.Session) error
}

// Network is a transport that is told where the others are.
type Network interface {
	peer.Transport
	// Connected reports whether the connection to a broker is open now. Reaches also counts one
	// that was open a moment ago.
	Connected(id meta.BrokerID) bool
	// Know says which other brokers there are, and at which address.
	Know(brokers map[meta.BrokerID]string)
}

// enter connects the broker to the others and registers it.
func (b *Broker) enter(ctx context.Context) error {
	id := b.log.Identity()
	_, level := b.opts.Catalog.Implements()
	b.network = b.opts.Cluster.Connect(peer.Identity{
		Cluster: b.opts.Log.Cluster, Member: b.self, Boot: b.boot, Start: id.StartCount, Level: level,
	}, &b.inbox)
	close(b.inbox.entered)
	if err := b.registry.Join(ctx, b.opts.Group); err != nil {
		return err
	}
	b.opts.Group.Go("replication", b.outbox.deliver)
	b.opts.Group.Go("retransmission", b.outbox.retransmit)
	b.opts.Group.Go("reconnection", job.Periodic{Name: job.Replicas, Pass: b.reconnectIdle, Delay: job.UntilWoken, Wake: b.connections.wake, Patience: time.Hour}.Run)
	b.opts.Group.Go("members", b.placer.run)
	return nil
}

// membershipHost implements [membership.Host].
type membershipHost struct{ b *Broker }

func (h membershipHost) SetAddresses(addresses map[meta.BrokerID]string) { h.b.network.Know(addresses) }

func (h membershipHost) Reaches(id meta.BrokerID) bool { return h.b.network.Reaches(id) }

func (h membershipHost) BrokersChanged() { job.Notify(h.b.placer.wake) }

func (h membershipHost) LeaseLost() { h.b.placer.resignAll() }

// Running lets the cache of streams notice a pause of the process.
func (h membershipHost) Running() { h.b.streams.NoteRunning() }

// Reconnected has messages retransmitted on the next tick, without waiting for the backoff.
func (h membershipHost) Reconnected() { h.b.outbox.hurry.Store(true) }

func (h membershipHost) Isolated(ctx context.Context, unreachable map[meta.BrokerID]bool) {
	h.b.placer.handOverIsolated(ctx, unreachable)
}

// shared reports whether the shard has other members.
func (s *shard) shared() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.row.Members > 1
}

// named adds to an error that another broker leads where that one is.
func (b *Broker) named(err error) error {
	var other *meta.NotLeader
	if !errors.As(err, &other) || other.Leader == "" || other.Address != "" {
		return err
	}
	return &meta.NotLeader{Leader: other.Leader, Address: b.registry.Address(other.Leader)}
}

// elsewhere reports whether an error is a shard that another broker leads.
func elsewhere(err error) bool {
	var other *meta.NotLeader
	return errors.As(err, &other)
}

// sameMembers reports whether two sets are the same, in whatever order.
func sameMembers(a, b []meta.Member) bool {
	a, b = slices.Clone(a), slices.Clone(b)
	slices.SortFunc(a, meta.Member.Compare)
	slices.SortFunc(b, meta.Member.Compare)
	return slices.Equal(a, b)
}

// Connected reports whether the connection for replication to another broker is open now.
func (b *Broker) Connected(id meta.BrokerID) bool {
	return b.network.Connected(id)
}
