package membership

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
)

// RenewInterval is the time between two renewals of the lease, and between two attempts to register.
const RenewInterval = time.Second

// AwaitName waits until no running broker has the name, and returns [catalog.ErrNameInUse] if
// one keeps it. Call it before an empty data directory is opened, which binds it to the name.
func AwaitName(ctx context.Context, c *catalog.Catalog, name meta.BrokerID, lease time.Duration) error {
	return c.Brokers().AwaitName(ctx, name, meta.StorageID{}, cmp.Or(lease, run.DefaultLease))
}

// Self returns the row with which this broker registers.
func (r *Registry) Self() catalog.BrokerRow {
	row := r.opts.Self
	row.Draining = r.draining.Load()
	return row
}

// CutOffWithin returns the longest time in which a running broker does not notice that it has lost the catalog.
func (r *Registry) CutOffWithin() time.Duration { return r.opts.Lease + RenewInterval }

// CutOff reports whether the broker has failed to renew its lease for as long as the lease lasts.
func (r *Registry) CutOff() bool { return r.cutOff.Load() }

// register registers the broker, unless another one runs under its name. It checks the
// cluster id each time, because another catalog may have come up at the same addresses.
func (r *Registry) register(ctx context.Context) (*catalog.Session, error) {
	cluster, err := r.opts.Catalog.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if cluster.ID != r.opts.Cluster {
		return nil, meta.Errorf(meta.ErrForeign, "the catalog now belongs to cluster %s, and this broker to cluster %s: check --catalog-endpoints; only if the cluster was restored, move %s aside and start the broker with an empty data directory",
			cluster.ID, r.opts.Cluster, r.opts.Dir)
	}
	began := time.Now()
	session, err := r.opts.Catalog.Brokers().Register(ctx, r.Self(), r.opts.Lease)
	if err == nil {
		r.tenure.begin(began.Add(r.opts.Lease))
	}
	return session, err
}

// stayRegistered registers the broker again whenever its lease has expired. It returns an
// error, which stops the broker, if the catalog refuses the broker permanently.
func (r *Registry) stayRegistered(ctx context.Context, session *catalog.Session) error {
	for ctx.Err() == nil {
		var err error
		if session == nil {
			began := time.Now()
			session, err = r.register(ctx)
			r.opts.Measured(time.Since(began), err)
		}
		if errors.Is(err, meta.ErrStranger) || errors.Is(err, meta.ErrFormatLevel) || errors.Is(err, meta.ErrForeign) || errors.Is(err, catalog.ErrNameInUse) {
			return err
		}
		if err != nil {
			if ctx.Err() == nil {
				r.opts.Logger.Warn("the broker cannot register in the catalog; trying again", "error", err)
			}
			job.Sleep(ctx, RenewInterval)
			continue
		}
		if err := r.holdLease(ctx, session); ctx.Err() == nil {
			r.opts.Logger.Warn("the broker's registration ended; registering again", "error", err)
			session = nil
			continue
		}
		ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), RenewInterval)
		_ = session.End(ending) // If this fails, the lease expires by itself.
		cancel()
	}
	return nil
}

// holdLease renews a lease until it is lost or ctx ends, and runs [Options.Duty] in the meantime.
// Renewals overlap, so that a slow one still counts and a lost one delays no other.
func (r *Registry) holdLease(ctx context.Context, session *catalog.Session) error {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	if r.opts.Duty != nil {
		tasks.Go(func() { r.runDuty(ctx, session) })
	}
	r.cutOff.Store(false)
	r.opts.Host.Running()
	results := make(chan error)
	renew := func() {
		renewing, done := context.WithTimeout(ctx, r.opts.Lease)
		defer done()
		select {
		case results <- r.renew(renewing, session):
		case <-ctx.Done():
		}
	}
	due := time.NewTicker(RenewInterval)
	defer due.Stop()
	inFlight := 0 // A member on a stalled disk ignores deadlines, so renewals could pile up.
	var err error
	var waited time.Duration // It counts ticks since the last success, so a pause of the process adds only one.
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err = <-results:
			inFlight--
			if errors.Is(err, kvstore.ErrLease) {
				r.opts.Host.LeaseLost()
				return err
			}
			if err == nil {
				waited = 0
				r.cutOff.Store(false)
			}
		case <-due.C:
			r.opts.Host.Running()
			if inFlight < 2*int(r.opts.Lease/RenewInterval) {
				inFlight++
				tasks.Go(renew)
			}
			waited += RenewInterval
			if waited >= r.opts.Lease {
				r.opts.Measured(waited, cmp.Or(err, context.DeadlineExceeded))
			}
			if waited < r.opts.Lease || r.cutOff.Swap(true) {
				continue
			}
			r.opts.Logger.Warn("the catalog is unreachable, so this broker stops leading its replicated shards; check the network and the catalog members",
				"error", cmp.Or(err, context.DeadlineExceeded))
			r.opts.Host.LeaseLost()
		}
	}
}

// renew renews the lease once. etcd accepts a renewal through a member that can no longer be read. A
// broker that is cut off leads nothing, and must not keep its shards from the others by staying
// registered, so it renews only after a successful read.
func (r *Registry) renew(ctx context.Context, session *catalog.Session) error {
	began := time.Now()
	if r.CutOff() {
		if _, err := r.opts.Catalog.Revision(ctx); err != nil {
			return err
		}
	}
	if err := session.Renew(ctx); err != nil {
		return err
	}
	r.tenure.extend(began.Add(r.opts.Lease))
	r.opts.Measured(time.Since(began), nil)
	return nil
}

func (r *Registry) runDuty(ctx context.Context, session *catalog.Session) {
	for ; ctx.Err() == nil; job.Sleep(ctx, RenewInterval) {
		if err := r.opts.Duty(ctx, session); err != nil && ctx.Err() == nil {
			r.opts.Logger.Warn("the cluster controller failed on this broker; starting it again", "error", err)
		}
	}
}
