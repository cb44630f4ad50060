package clock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/streamcache"
)

const (
	checkEvery = 5 * time.Second
	// askStoreEvery is how often a doubted clock is compared with the store's again.
	askStoreEvery = time.Minute
)

// Host is the broker as a [Guard] sees it.
type Host interface {
	// LastAppendTime returns the newest append time in the broker's log.
	LastAppendTime() meta.Micros
	// BytesLogged returns how many bytes of entries the broker has written since it started.
	BytesLogged() int64
	// ExpiryResumed is called when the clock has been accepted, so that retention runs again.
	ExpiryResumed()
}

// Options configure a [Guard]. StoreTime and Metrics are optional.
type Options struct {
	Host    Host
	Broker  meta.BrokerID
	Catalog *catalog.Catalog
	Streams *streamcache.Cache
	Logger  *slog.Logger
	Metrics prometheus.Registerer

	// Brokers returns the registered brokers, including this one.
	Brokers func() []catalog.BrokerRow
	// Now reads the wall clock.
	Now func() time.Time
	// StoreTime asks the object store for its time.
	StoreTime func(context.Context) (time.Time, error)
}

// Guard judges one broker's wall clock. It is safe for concurrent use.
type Guard struct {
	opts  Options
	began time.Time
	peers peerClocks
	aging agingStream

	mu    sync.Mutex // serializes changes of state
	state atomic.Pointer[state]
}

// New returns a guard. The clock is not verified before [Guard.Start].
func New(opts Options) *Guard {
	g := &Guard{opts: opts, began: time.Now()}
	g.aging.catalog, g.aging.streams = opts.Catalog, opts.Streams
	g.state.Store(&state{})
	return g
}

func (g *Guard) instant() instant { return instant(time.Since(g.began)) + 1 }

func (g *Guard) read() reading { return reading{meta.MicrosOf(g.opts.Now()), g.instant()} }

func (g *Guard) change(f func(*state)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := *g.state.Load()
	f(&c)
	g.state.Store(&c)
}

// Start compares the clock with the last time that the cluster has verified, and starts the
// guard's goroutine in group. The context bounds only the call.
func (g *Guard) Start(ctx context.Context, group *run.Group) error {
	cat := g.opts.Catalog
	reported, err := cat.Clock().Verified(ctx)
	if err != nil {
		return fmt.Errorf("reading the last verified time: %w", err)
	}
	used, err := cat.Streams().Any(ctx)
	if err != nil {
		return fmt.Errorf("reading the last verified time: %w", err)
	}
	now, known := g.read(), reported
	if !used { // There is nothing to protect yet, and nothing to compare with.
		known = now.wall
	} else if known == 0 { // The cluster was upgraded or restored.
		known = max(g.opts.Host.LastAppendTime(), 1)
	}
	g.change(func(c *state) {
		c.anchor = reading{known, now.at}
		c.step(now, 0)
	})
	if err := g.resumeSteps(ctx, now, reported); err != nil {
		return fmt.Errorf("reading the steps of the clock: %w", err)
	}
	// Records that are appended under a wrong clock must not verify it at the next start.
	if anchor := g.state.Load().anchor.wall; anchor != reported {
		if err := cat.Clock().NoteVerified(ctx, anchor); err != nil {
			g.opts.Logger.Warn("writing the verified time to the catalog failed; trying again", "error", err)
		}
	}
	if g.opts.Metrics != nil {
		g.opts.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "varve_expiry_suspended", Help: "1 while an unverified clock holds up this broker's expiry by age, and an operator should check it.",
		}, func() float64 {
			if g.NeedsOperator() {
				return 1
			}
			return 0
		}))
	}
	group.Go("clock guard", g.run)
	return nil
}

// resumeSteps continues the steps that the last process has noted together with a time.
func (g *Guard) resumeSteps(ctx context.Context, now reading, reported meta.Micros) error {
	if g.opts.StoreTime != nil || g.state.Load().verified(now) {
		return nil
	}
	noted, err := g.opts.Catalog.Clock().Steps(ctx, reported)
	if err != nil {
		return err
	}
	g.change(func(c *state) {
		c.steps = noted
		g.noteSteps(c, now)
	})
	return nil
}

// run keeps the state current and reports a verified clock to the catalog.
func (g *Guard) run(ctx context.Context) error {
	reported, suspended := g.newReport(), false
	counting := len(g.state.Load().steps) > 0
	pass := func(ctx context.Context) error {
		g.check(ctx)
		why := g.ExpirySuspended()
		switch {
		case why != nil && !suspended:
			g.logDoubt(why)
			g.aging.checked = 0
		case why == nil && suspended:
			g.opts.Logger.Info("the clock is accepted, and expiry by age resumes")
			g.opts.Host.ExpiryResumed()
			reported.at = 0
		}
		suspended = why != nil
		wasCounting := counting
		counting = len(g.state.Load().steps) > 0
		if counting && !wasCounting {
			g.opts.Host.ExpiryResumed() // Some work may have met the doubt before its step was noted.
		}
		if now := g.newReport(); reported.due(now, g.ExpiresByAge()) && g.Report(ctx) {
			reported = now
		}
		g.aging.check(ctx, g.instant())
		return nil
	}
	return job.Periodic{Name: job.Clock, Pass: pass, Every: checkEvery}.Run(ctx)
}

func (g *Guard) logDoubt(why error) {
	if g.NeedsOperator() {
		g.opts.Logger.Warn(why.Error())
		return
	}
	g.opts.Logger.Info(why.Error())
}

// check gathers the evidence that the state needs, and judges the clock.
func (g *Guard) check(ctx context.Context) {
	c, now := g.state.Load(), g.read()
	var reported meta.Micros
	if !c.verified(now) {
		ctx, cancel := context.WithTimeout(ctx, checkEvery)
		reported, _ = g.opts.Catalog.Clock().Verified(ctx) // Without it the clock stays in doubt.
		cancel()
	}
	if _, known := c.skew(now); g.opts.StoreTime != nil && (!known || !c.verified(now) && c.compared.at.age(now.at) >= askStoreEvery) {
		g.compareWithStore(ctx)
	}
	g.change(func(c *state) {
		now := g.read()
		c.step(now, reported)
		g.noteSteps(c, now)
		if c.verified(now) && !c.corroborated {
			c.corroborated = g.peers.agrees(now, g.otherBrokers())
		}
	})
}

func (g *Guard) compareWithStore(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	t, err := g.opts.StoreTime(ctx)
	if err != nil {
		g.opts.Logger.Debug("reading the object store's time failed", "error", err)
		return
	}
	now := g.read()
	g.change(func(c *state) {
		c.compared, c.storeSkew = now, now.jumpSince(reading{meta.MicrosOf(t), now.at})
	})
}

// VerifiedTime returns the time, or the reason why the clock is in doubt. [Guard.Ages] may still have a time then.
func (g *Guard) VerifiedTime() (meta.Micros, error) {
	c, now := g.state.Load(), g.read()
	if ahead := g.peers.outlier(now, g.otherBrokers()); ahead != 0 {
		return 0, fmt.Errorf("expiry by age is suspended: the clock is %s those of most brokers; correct it", describeOffset(ahead))
	}
	if !c.verified(now) {
		return 0, c.suspicion(now)
	}
	return now.wall, nil
}

// ExpirySuspended returns the reason why this broker expires records by age late or not at all, or nil.
func (g *Guard) ExpirySuspended() error {
	_, err := g.VerifiedTime()
	return err
}

// DoubtedFor reports whether the clock is in doubt, and for how long it has been.
func (g *Guard) DoubtedFor() (time.Duration, bool) {
	c, now := *g.state.Load(), g.read()
	if c.verified(now) {
		return 0, false
	}
	c.doubt(now)
	return c.doubted.at.age(now.at), true
}

// Confirm accepts the clock on behalf of an operator, and returns its time. Other brokers
// whose clocks agree with it resume expiry too.
func (g *Guard) Confirm(ctx context.Context) (time.Time, error) {
	now := g.read()
	if ahead := g.peers.outlier(now, g.otherBrokers()); ahead != 0 {
		return time.Time{}, meta.Invalidf("the clock of broker %s is %s those of most brokers: correct the clocks that are wrong first", g.opts.Broker, describeOffset(ahead))
	}
	if err := g.opts.Catalog.Clock().NoteVerified(ctx, now.wall); err != nil {
		return time.Time{}, err
	}
	g.change(func(c *state) {
		c.accept(now)
		c.corroborated, c.confirmed = true, true
	})
	t := time.UnixMicro(int64(now.wall))
	g.opts.Logger.Warn("an operator has confirmed the clock", "time", t.UTC())
	g.opts.Host.ExpiryResumed()
	return t, nil
}

// AppendTime returns the time for a new record in a shard whose other replicas are on the
// given brokers.
func (g *Guard) AppendTime(replicas []meta.BrokerID) meta.Micros {
	now := g.read()
	return g.state.Load().appendTime(now, g.peers.outlier(now, replicas))
}

// CommandTime returns the time for an entry that needs no time of its own. Unless the clock is
// verified and agrees with those of the replicas, it is 0, which repeats the previous entry's time.
func (g *Guard) CommandTime(replicas []meta.BrokerID) meta.Micros {
	now := g.read()
	if !g.state.Load().verified(now) || g.peers.outlier(now, replicas) != 0 {
		return 0
	}
	return now.wall
}

// HasStoreTime reports whether the object store has a clock that can verify this broker's.
func (g *Guard) HasStoreTime() bool { return g.opts.StoreTime != nil }
