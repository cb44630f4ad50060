package control

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

// Mover changes a shard's members through its leader. It returns once the change is
// in the catalog, or says why it can't be. members differ from the shard's own by one
// who joins, one who leaves, or one in another's place. Safe for concurrent use.
type Mover interface {
	Move(ctx context.Context, leader catalog.BrokerRow, id meta.ShardID, members []meta.Member) error
}

// Options configure a controller. Catalog and Session must be set.
type Options struct {
	Catalog *catalog.Catalog
	// Session is the broker's registration, on whose lease it campaigns. With the
	// lease the controller ends.
	Session *catalog.Session
	Logger  *slog.Logger // nil: no log
	// Mover changes members; nil: they stay as they are.
	Mover Mover
	// Fitness says which brokers are demoted.
	Fitness Ranking

	// Copies is how many members a shard should have; 0 means 3.
	Copies int
	// CurrentCopies, unless it is nil, replaces Copies by a number that may change.
	CurrentCopies func() int
	// MinCopies returns the number of members below which no shard is shrunk. If it is nil, that is 1.
	MinCopies func() int
	// ReplaceAfter is how long a broker may be gone before others take its place as a
	// member; 0 means 5 minutes. A new controller counts from its election.
	ReplaceAfter time.Duration
	// DrainAfter is how long a broker may drain before its members are moved, so that
	// a planned restart copies nothing; 0 means 30 s. It hands over what it leads at once.
	DrainAfter time.Duration
	// BalanceAfter is how long registrations must not change before leaderships alone are
	// evened out; 0 means 1 minute. Replicas start to move after at most 10 s.
	BalanceAfter time.Duration
	// RebalanceRate is the most replicas that are moved per second to even out the brokers.
	// With 0, only leadership is evened out.
	RebalanceRate float64
	// Unhealthy says what is wrong with the cluster, or returns "". Rebalancing pauses while
	// something is. If it is nil, only the registrations are considered.
	Unhealthy func(context.Context) (string, error)
	// Load asks a broker for its traffic. If it is nil, all shards count as idle.
	Load func(context.Context, catalog.BrokerRow) (load.Report, error)
	// Census saves reading the rows of shards that need nothing. It may be nil.
	Census *catalog.Census
	// Progress receives the state of rebalancing. It may be nil.
	Progress *Progress
	// Patience is how long half of the brokers may be gone, all at once, before
	// they are taken for lost; 0 means 2 s.
	Patience time.Duration
	// Schedule of snapshots; nil: none are taken.
	Schedule *Schedule
	Now      func() time.Time // wall clock; nil: time.Now
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Copies == 0 {
		o.Copies = 3
	}
	if o.CurrentCopies == nil {
		o.CurrentCopies = func() int { return o.Copies }
	}
	if o.MinCopies == nil {
		o.MinCopies = func() int { return 1 }
	}
	if o.ReplaceAfter == 0 {
		o.ReplaceAfter = 5 * time.Minute
	}
	if o.DrainAfter == 0 {
		o.DrainAfter = 30 * time.Second
	}
	if o.BalanceAfter == 0 {
		o.BalanceAfter = time.Minute
	}
	if o.Progress == nil {
		o.Progress = NewProgress(prometheus.NewRegistry())
	}
	if o.Patience == 0 {
		o.Patience = 2 * time.Second
	}
	return o
}

// Controller is one broker's candidate for being the controller.
type Controller struct {
	opt     Options
	session catalog.Session // a copy: the broker goes on using its own
}

// New returns a controller; Run runs it.
func New(opt Options) *Controller {
	return &Controller{opt: opt.withDefaults(), session: *opt.Session}
}

// Run campaigns, and controls while elected, until ctx ends (nil) or the session's
// lease does (kvstore.ErrLease: register anew, and run a new controller). With a
// format level that this program can't write it returns meta.ErrFormatLevel.
func (c *Controller) Run(ctx context.Context) error {
	log := c.opt.Logger
	for failed := false; ; {
		err := c.campaign(ctx)
		if errors.Is(err, meta.ErrFormatLevel) {
			err = c.opt.Catalog.ReloadLevel(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, catalog.ErrDeposed):
			log.Info("this broker is no longer the controller")
		case final(err):
			return err
		case err != nil:
			if !failed {
				log.Warn("the controller cannot reach the catalog; retrying", "error", err)
			}
			job.Sleep(ctx, time.Second)
		}
		failed = err != nil
	}
}

// campaign waits until this broker is elected, and controls until it no longer is.
func (c *Controller) campaign(ctx context.Context) error {
	cat := c.opt.Catalog
	for {
		if err := c.standBack(ctx); err != nil {
			return err
		}
		at, err := cat.Revision(ctx)
		if err != nil {
			return err
		}
		e, _, won, err := cat.Elections().Campaign(ctx, &c.session)
		if err != nil {
			return err
		}
		if won {
			return c.reign(ctx, e)
		}
		if _, err = cat.Changed(ctx, catalog.AreaController, at); err != nil {
			return err
		}
	}
}

// awaitOutranked waits until some other broker is fitter than this one, or until none is.
func (c *Controller) awaitOutranked(ctx context.Context, want bool) error {
	for {
		unchanged := c.opt.Fitness.Unchanged()
		if c.opt.Fitness.Outranked() == want {
			return nil
		}
		select {
		case <-unchanged.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// reign controls while an election holds.
func (c *Controller) reign(ctx context.Context, e catalog.Election) error {
	c.opt.Logger.Info("this broker is now the controller")
	t := &term{Options: c.opt, cat: c.opt.Catalog.Fenced(e)}
	g := run.NewGroup(ctx)
	g.Go("election", func(ctx context.Context) error { return c.watch(ctx, e) })
	g.Go("fitness", func(ctx context.Context) error {
		if c.awaitOutranked(ctx, true) != nil {
			return nil
		}
		return catalog.ErrDeposed // The next campaign resigns.
	})
	g.Go("leaders", t.leaders().run)
	g.Go("balance", t.balance().run)
	if t.Mover != nil {
		g.Go("members", t.members().run)
	}
	if t.Schedule != nil {
		g.Go("snapshots", t.schedule)
	}
	err := g.Wait()
	if ctx.Err() != nil || !errors.Is(err, catalog.ErrDeposed) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = c.opt.Catalog.Elections().Resign(ctx, e) // best effort: it ends with the lease
	}
	return err
}

// standBack waits while a fitter broker is registered. It first gives up the election if this broker
// holds it, because a demoted broker keeps its lease.
func (c *Controller) standBack(ctx context.Context) error {
	if !c.opt.Fitness.Outranked() {
		return nil
	}
	e, _, won, err := c.opt.Catalog.Elections().Campaign(ctx, &c.session)
	if err != nil {
		return err
	}
	if won {
		if err := c.opt.Catalog.Elections().Resign(ctx, e); err != nil {
			return err
		}
	}
	return c.awaitOutranked(ctx, false)
}

// watch returns ErrDeposed once the election is over. While the catalog is out of
// reach nobody knows, and nothing can be written either.
func (c *Controller) watch(ctx context.Context, e catalog.Election) error {
	for at := e.Revision; ; {
		var now catalog.Election
		var won bool
		next, err := c.opt.Catalog.Changed(ctx, catalog.AreaController, at)
		if err == nil {
			now, _, won, err = c.opt.Catalog.Elections().Campaign(ctx, &c.session)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case final(err):
			return err
		case err != nil:
			job.Sleep(ctx, time.Second)
			continue
		case !won || now != e:
			return catalog.ErrDeposed
		}
		at = next
	}
}
