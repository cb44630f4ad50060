package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/internal/replica"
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
	// Successor chooses whom a shard's next epoch is granted.
	Successor func(row catalog.ShardRow, brokers []catalog.BrokerRow, not meta.BrokerID) (catalog.BrokerRow, bool)
	// Survey asks another broker for its copy of a shard; nil where it holds none.
	Survey func(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*Copy, error)
	// Capture asks another broker for shards that it leads, see [Broker.Capture].
	Capture func(ctx context.Context, of catalog.BrokerRow, ids []meta.ShardID) ([]Captured, error)
	// Prober finds brokers whose port hangs; nil: none does.
	Prober Prober
	// Duty runs while the broker is registered, on its lease.
	Duty func(ctx context.Context, s *catalog.Session) error
}

// Network is a transport that is told where the others are.
type Network interface {
	peer.Transport
	// Know says which other brokers there are, and at which address.
	Know(brokers map[meta.BrokerID]string)
}

const (
	leaseTime  = 4 * time.Second
	renewEvery = time.Second
)

// neighbours are the registered brokers, this one included, by id.
type neighbours struct {
	mu   sync.Mutex
	rows []catalog.BrokerRow

	changed chan struct{} // see Broker.Registered
}

func (n *neighbours) all() []catalog.BrokerRow {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rows
}

func (n *neighbours) set(rows []catalog.BrokerRow) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rows = rows
	n.announce()
}

// find returns a broker's registration.
func (n *neighbours) find(id meta.BrokerID) (catalog.BrokerRow, bool) {
	for _, row := range n.all() {
		if row.ID == id {
			return row, true
		}
	}
	return catalog.BrokerRow{}, false
}

// runs reports whether that very boot of a copy's broker is registered.
func (n *neighbours) runs(m meta.Member, boot meta.BootNonce) bool {
	row, ok := n.find(m.Broker)
	return ok && row.Storage == m.Storage && row.Boot == boot
}

// Address is where a broker is reached, "" when it is not registered.
func (b *Broker) Address(id meta.BrokerID) string {
	if row, ok := b.near.find(id); ok && len(row.Addresses) > 0 {
		return row.Addresses[0]
	}
	return ""
}

func (b *Broker) brokerRow() catalog.BrokerRow {
	id := b.log.Identity()
	features, level := b.opts.Catalog.Implements()
	return catalog.BrokerRow{
		ID: b.self.Broker, Addresses: b.opts.Addresses, Storage: id.Storage, Start: id.StartCount, Boot: id.Boot,
		Zone: b.opts.Cluster.Zone, Version: b.opts.Version, Level: level, Features: features, Capacity: b.opts.Log.Budget,
		Draining: b.draining.Load(),
	}
}

// enter makes the broker one of the cluster's.
func (b *Broker) enter(ctx context.Context) error {
	id := b.log.Identity()
	_, level := b.opts.Catalog.Implements()
	b.network = b.opts.Cluster.Connect(peer.Identity{
		Cluster: b.opts.Log.Cluster, Member: b.self, Boot: b.boot, Start: id.StartCount, Level: level,
	}, b)
	b.credit.reaches = b.network.Reaches
	close(b.entered)
	s, err := b.registerName(ctx)
	if err == nil {
		err = b.meet(ctx)
	}
	if err != nil {
		return fmt.Errorf("registering the broker: %w", err)
	}
	b.opts.Group.Go("registration", func(ctx context.Context) error { return b.enlist(ctx, s) })
	b.opts.Group.Go("neighbours", b.lookAround)
	b.opts.Group.Go("copies", b.deliver)
	b.opts.Group.Go("clock", b.clock)
	b.opts.Group.Go("members", b.widen)
	b.opts.Group.Go("reach", b.watchReach)
	return nil
}

// enlist keeps the broker registered: who can't renew its lease is replaced in time. One
// that ran out is followed by another registration.
func (b *Broker) enlist(ctx context.Context, s *catalog.Session) error {
	for ctx.Err() == nil {
		var err error
		if s == nil {
			s, err = b.registerName(ctx)
		}
		if errors.Is(err, meta.ErrStranger) || errors.Is(err, meta.ErrFormatLevel) || errors.Is(err, meta.ErrForeign) || errors.Is(err, catalog.ErrNameInUse) {
			return err
		}
		if err != nil {
			if ctx.Err() == nil {
				b.opts.Logger.Warn("the broker can't register; trying again", "error", err)
			}
			pause(ctx, renewEvery)
			continue
		}
		if err := b.serveTerm(ctx, s); ctx.Err() == nil {
			b.opts.Logger.Warn("the broker's registration ended; registering again", "error", err)
			s = nil
			continue
		}
		ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewEvery)
		_ = s.End(ending) // else it runs out
		cancel()
	}
	return nil
}

// serveTerm renews a registration until it is lost, and does the broker's duties in
// the cluster meanwhile.
func (b *Broker) serveTerm(ctx context.Context, s *catalog.Session) error {
	ctx, cancel := context.WithCancel(ctx)
	var duty sync.WaitGroup
	defer duty.Wait()
	defer cancel()
	if f := b.opts.Cluster.Duty; f != nil {
		duty.Go(func() {
			for ctx.Err() == nil {
				if err := f(ctx, s); err != nil && ctx.Err() == nil {
					b.opts.Logger.Warn("the cluster's controller stopped here; trying again", "error", err)
				}
				pause(ctx, renewEvery)
			}
		})
	}
	b.cutOff.Store(false)
	for renewed := b.moment(); ; {
		pause(ctx, renewEvery)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		renewing, done := context.WithTimeout(ctx, renewEvery)
		err := s.Renew(renewing)
		done()
		switch {
		case err == nil:
			renewed = b.moment()
			b.cutOff.Store(false)
		case errors.Is(err, catalog.ErrLease):
			b.giveUp()
			return err
		case renewed.age(b.moment()) > leaseTime && !b.cutOff.Swap(true):
			b.opts.Logger.Warn("the catalog can't be reached: others lead by now what this broker led with them", "error", err)
			b.giveUp()
		}
	}
}

// giveUp ends the leadership of every shard that has other members, so that their clients
// look for who leads now. It is for those who wait here in vain; that nobody is answered
// wrongly does not hang on it.
func (b *Broker) giveUp() {
	for _, s := range b.all() {
		if !s.shared() {
			continue
		}
		s.mu.Lock()
		if s.gone == nil && s.awake != nil {
			s.step(replica.Resign{Reason: errCutOff})
		}
		s.mu.Unlock()
	}
}

var errCutOff = meta.Errorf(meta.ErrUnavailable, "this broker has lost touch with the cluster: try another one")

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// lookAround keeps the list of registered brokers.
func (b *Broker) lookAround(ctx context.Context) error {
	var seen catalog.Revision
	for ctx.Err() == nil {
		at, err := b.opts.Catalog.Changed(ctx, catalog.AreaBrokers, seen)
		if err == nil {
			err = b.meet(ctx)
		}
		if err != nil {
			pause(ctx, renewEvery)
			continue
		}
		seen = at
		poke(b.fewUp) // only here: it has every shard looked at
	}
	return nil
}

// meet reads the registrations.
func (b *Broker) meet(ctx context.Context) error {
	rows, err := b.opts.Catalog.Brokers(ctx)
	if err != nil {
		return err
	}
	b.near.set(rows)
	where := make(map[meta.BrokerID]string, len(rows))
	for _, row := range rows {
		if row.ID == b.self.Broker && row.Boot == b.log.Identity().Boot {
			b.draining.Store(row.Draining) // somebody else says so; it outlives a lease
		}
		if len(row.Addresses) > 0 {
			where[row.ID] = row.Addresses[0]
		}
	}
	b.network.Know(where)
	return nil
}

// HandOver gives the epochs that this broker leads to others, as far as there are
// copies that can take them, so that a planned stop costs no more than an election.
func (b *Broker) HandOver(ctx context.Context) {
	if b.opts.Cluster == nil {
		return
	}
	for _, s := range b.all() {
		if !s.serving.Load() || !s.shared() || ctx.Err() != nil {
			continue
		}
		if to, err := b.pass(ctx, s.id); err != nil {
			b.opts.Logger.Warn("a shard's leadership was not handed over", "shard", s.id.String(), "to", to, "error", err)
		}
	}
}

// pass grants the next epoch of a shard that this broker leads to another member; "" when
// none can take it, or another one leads already.
func (b *Broker) pass(ctx context.Context, id meta.ShardID) (to meta.BrokerID, err error) {
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil || row.Leader != b.self || row.Boot != b.boot {
		return "", err
	}
	next, ok := b.opts.Cluster.Successor(row, b.near.all(), b.self.Broker)
	if !ok {
		return "", nil
	}
	_, err = b.opts.Catalog.Grant(ctx, row, meta.Member{Broker: next.ID, Storage: next.Storage}, next.Boot, nil)
	return next.ID, err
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
	return &meta.NotLeader{Leader: other.Leader, Address: b.Address(other.Leader)}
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
