package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
)

// Host is the broker as a [Registry] sees it.
type Host interface {
	// SetAddresses tells the transport where the registered brokers are.
	SetAddresses(map[meta.BrokerID]string)
	// Reaches reports whether the transport has a connection to a broker.
	Reaches(meta.BrokerID) bool

	// BrokersChanged is called after the registrations in the catalog have changed.
	BrokersChanged()
	// LeaseLost is called when the lease has expired, or could not be renewed for as long as it lasts.
	LeaseLost()
	// Running is called every [RenewInterval] while the broker has a lease. It must not block.
	Running()
	// Reconnected is called when a broker that was unreachable is reachable again.
	Reconnected()
	// Isolated is called once a second while at least two registered brokers have been
	// unreachable for longer than a lease.
	Isolated(ctx context.Context, unreachable map[meta.BrokerID]bool)
}

// Options configure a [Registry]. Measured and Duty are optional.
type Options struct {
	Host    Host
	Catalog *catalog.Catalog
	Logger  *slog.Logger

	// Self is the broker's registration. The registry fills in Level, Features and Draining.
	Self    catalog.BrokerRow
	Cluster meta.ClusterID // the cluster to which the data directory belongs
	Dir     string         // the data directory, for error messages

	// Replicas is the broker's --replicas.
	Replicas int

	// Lease is how long the registration lasts without a renewal. Zero means [run.DefaultLease].
	Lease time.Duration

	// Measured is told the duration and the result of each renewal, which includes a read of the catalog.
	Measured func(time.Duration, error)
	// Duty runs while the broker is registered. It is started again if it returns.
	Duty func(context.Context, *catalog.Session) error
}

// Registry is one broker's view of the cluster's brokers. It is empty until [Registry.Join]
// is called. It is safe for concurrent use.
type Registry struct {
	opts     Options
	draining atomic.Bool // the broker was told to drain since it started
	cutOff   atomic.Bool
	tenure   tenure

	reads    atomic.Uint64 // numbers the reads of the list as they begin
	applying sync.Mutex    // held while the result of a read takes effect
	applied  uint64        // the number of that read

	settings     replicaSettings // of the brokers seen so far; guarded by applying
	mostReplicas atomic.Int64    // the highest of them

	mu      sync.Mutex
	rows    []catalog.BrokerRow    // replaced, never changed
	changed chan struct{}          // closed when rows is replaced; nil while there is no watcher
	started map[meta.BrokerID]bool // every broker that has ever started in the cluster
}

// New returns a registry that has not joined the cluster yet.
func New(opts Options) *Registry {
	opts.Self.Features, opts.Self.Level = opts.Catalog.Implements()
	opts.Lease = cmp.Or(opts.Lease, run.DefaultLease)
	if opts.Measured == nil {
		opts.Measured = func(time.Duration, error) {}
	}
	return &Registry{opts: opts, started: map[meta.BrokerID]bool{}, settings: replicaSettings{}}
}

// Join registers the broker, reads the list of brokers, and starts the registry's goroutines
// in group. The context bounds only the call.
func (r *Registry) Join(ctx context.Context, group *run.Group) error {
	setting := catalog.ReplicaSetting{Boot: r.opts.Self.Boot, Replicas: r.opts.Replicas}
	if err := r.opts.Catalog.Brokers().NoteReplicaSetting(ctx, r.opts.Self.ID, setting); err != nil {
		return fmt.Errorf("registering the broker: %w", err)
	}
	var session *catalog.Session
	// A long election can use up the new lease, and the time for races with other starting brokers.
	err := run.RetryAtStart(ctx, func() (err error) {
		session, err = r.register(ctx)
		return err
	}, kvstore.ErrLease, meta.ErrConflict)
	if err == nil {
		err = r.readAbsent(ctx)
	}
	if err == nil {
		err = r.Refresh(ctx)
	}
	if err != nil {
		return fmt.Errorf("registering the broker: %w", err)
	}
	group.Go("registration", func(ctx context.Context) error { return r.stayRegistered(ctx, session) })
	group.Go("broker list", r.followBrokers)
	group.Go("reachability", r.watchReachability)
	return nil
}

// All returns the registered brokers, including this one. The caller must not change them.
func (r *Registry) All() []catalog.BrokerRow {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rows
}

// EverStarted returns how many brokers have started in the cluster, including those that are down or were
// removed. The catalog keeps their names, and a restore begins without any.
func (r *Registry) EverStarted() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.started)
}

// readAbsent learns of the brokers that this one has never seen registered.
func (r *Registry) readAbsent(ctx context.Context) error {
	if r.EverStarted() >= catalog.MaxMembers { // More brokers give no shard more replicas.
		return nil
	}
	absent, err := r.opts.Catalog.Features().AbsentBrokers(ctx)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range absent {
		r.started[id] = true
	}
	return nil
}

// Watch is [Registry.All] with a channel that is closed when the list has been read again.
func (r *Registry) Watch() ([]catalog.BrokerRow, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.rows, r.changed
}

// Find returns a broker's registration.
func (r *Registry) Find(id meta.BrokerID) (catalog.BrokerRow, bool) {
	for _, row := range r.All() {
		if row.ID == id {
			return row, true
		}
	}
	return catalog.BrokerRow{}, false
}

// Runs reports whether a member's broker is registered with the member's storage id and the given boot.
func (r *Registry) Runs(m meta.Member, boot meta.BootNonce) bool {
	row, ok := r.Find(m.Broker)
	return ok && row.Storage == m.Storage && row.Boot == boot
}

// Address returns a broker's address, or "" if the broker is not registered.
func (r *Registry) Address(id meta.BrokerID) string {
	if row, ok := r.Find(id); ok && len(row.Addresses) > 0 {
		return row.Addresses[0]
	}
	return ""
}

// Refresh reads the list of brokers from the catalog. It drops its result if a read that began
// later has finished first, since nothing would correct an old list before the next change.
func (r *Registry) Refresh(ctx context.Context) error {
	read := r.reads.Add(1)
	rows, err := r.opts.Catalog.Brokers().List(ctx)
	if err != nil {
		return err
	}
	settings, err := r.readSettings(ctx, rows)
	if err != nil {
		return err
	}
	r.applying.Lock()
	defer r.applying.Unlock()
	if read < r.applied {
		return nil
	}
	r.applied = read
	r.applySettings(settings)
	r.replace(rows)
	addresses := make(map[meta.BrokerID]string, len(rows))
	for _, row := range rows {
		if row.ID == r.opts.Self.ID && row.Boot == r.opts.Self.Boot {
			r.draining.Store(row.Draining) // The flag must survive the next registration.
		}
		if len(row.Addresses) > 0 {
			addresses[row.ID] = row.Addresses[0]
		}
	}
	r.opts.Host.SetAddresses(addresses)
	return nil
}

func (r *Registry) replace(rows []catalog.BrokerRow) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rows = rows
	for _, row := range rows {
		r.started[row.ID] = true
	}
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// followBrokers refreshes the list whenever the registrations in the catalog change.
func (r *Registry) followBrokers(ctx context.Context) error {
	return job.Periodic{
		Name: job.BrokerList, Delay: job.UntilWoken, Await: job.Changes(r.opts.Catalog.Changed, catalog.AreaBrokers),
		Retry: job.Constant(RenewInterval),
		Pass: func(ctx context.Context) error {
			if err := r.Refresh(ctx); err != nil {
				return err
			}
			r.opts.Host.BrokersChanged() // Refresh does not call it, because the host then checks every shard.
			return r.readAbsent(ctx)
		},
	}.Run(ctx)
}
