package control

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

const (
	// settleTime is how long the registrations must be unchanged before replicas move. It lets
	// brokers that are added together share one plan.
	settleTime = 10 * time.Second
	// handoversPerSecond limits moves of leadership, each of which is a short pause for clients.
	handoversPerSecond = 20
	// concurrentMoves limits the replicas that are being copied at one time.
	concurrentMoves = 4
	// moveAttempts limits the failed steps of one move.
	moveAttempts = 3
	// longestPause is the longest time between two checks of an unhealthy cluster.
	longestPause = 15 * time.Second
)

// balancer evens out replicas and leaders after the set of brokers has changed, and when the
// traffic has been uneven for some time.
//
//	idle -> brokers change -> settle -> plan -> batch, batch, ... -> idle
//	                                      ^       | unhealthy, or a move failed
//	                                      +-------+
//
// It stores nothing: a new controller plans again from the catalog.
type balancer struct {
	*term
	brokers []brokerState
	changed time.Time // When brokers last changed.
	due     time.Time // When to take the next step. It is zero while idle.

	moves   []move
	planned bool                  // moves is up to date.
	partial bool                  // The plan left out shards that are being repaired.
	started bool                  // Moves were made, so the balancer continues below the tolerance.
	leaders bool                  // Only the leaders are uneven.
	failed  map[meta.ShardID]bool // Shards that are left out of the plans until the balancer is done.
	absent  bool                  // A broker that holds replicas is not in service.
	backoff time.Duration
	healthy time.Time // Until then, the last health check counts.

	skew       skewDetector
	forTraffic bool // Uneven traffic has woken the balancer, so it plans only for the busy streams.
}

// brokerState is the part of a registration whose change makes a plan obsolete.
type brokerState struct {
	member            meta.Member
	boot              meta.BootNonce
	draining, demoted bool
}

func (t *term) balance() *balancer { return &balancer{term: t, failed: map[meta.ShardID]bool{}} }

func (b *balancer) run(ctx context.Context) error {
	defer b.Progress.reset()
	return b.follow(ctx, "balance", b.step)
}

// step does what is due, and returns the wait for the next step.
func (b *balancer) step(ctx context.Context) (await, error) {
	verdict := b.Fitness.Unchanged()
	at, err := b.cat.Revision(ctx)
	if err != nil {
		return nil, err
	}
	here, err := b.cat.Brokers().List(ctx)
	if err != nil {
		return nil, err
	}
	if err := b.observe(ctx, here); err != nil {
		return nil, err
	}
	if !b.due.IsZero() && !time.Now().Before(b.due) {
		if err := b.advance(ctx, here); err != nil {
			return nil, err
		}
		if b.absent {
			return func(ctx context.Context) error {
				b.awaitChange(ctx, verdict, at)
				return nil
			}, nil
		}
	}
	if !b.due.IsZero() {
		return b.untilRegistered(verdict, at, time.Until(b.due)), nil
	}
	if brokers := b.inService(here); b.Load != nil && len(brokers) > 1 {
		return func(ctx context.Context) error { return b.awaitSkew(ctx, verdict, at, brokers) }, nil
	}
	return b.untilRegistered(verdict, at, long), nil
}

// inService returns the brokers that may be given shards.
func (b *balancer) inService(here []catalog.BrokerRow) []catalog.BrokerRow {
	return slices.DeleteFunc(slices.Clone(here), func(r catalog.BrokerRow) bool { return r.Draining || b.Fitness.Of(r).Demoted() })
}

// awaitChange waits until a shard's row, a registration or a broker's fitness changes. Nothing
// else can end the wait for an absent broker, so there is no need to poll.
func (b *balancer) awaitChange(ctx, verdict context.Context, after meta.Revision) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		_, _ = b.cat.Changed(ctx, catalog.AreaShards, after) // The next step meets a lasting error again.
		cancel()
	})
	_ = b.registered(ctx, verdict, after, long)
	cancel()
	watching.Wait()
}

// observe schedules a plan if the brokers have changed.
func (b *balancer) observe(ctx context.Context, here []catalog.BrokerRow) error {
	states := make([]brokerState, len(here))
	for i, r := range here {
		states[i] = brokerState{member(r), r.Boot, r.Draining, b.Fitness.Of(r).Demoted()}
	}
	if slices.Equal(states, b.brokers) {
		return nil
	}
	holders, err := b.cat.Shards().Holders(ctx)
	if err != nil {
		return err
	}
	b.brokers, b.changed, b.planned, b.backoff, b.healthy = states, time.Now(), false, 0, time.Time{}
	b.due = b.changed.Add(min(settleTime, b.BalanceAfter))
	b.forTraffic = false
	b.skew.restart()
	clear(b.failed)
	b.Progress.set(b.moves, "a broker has just started, stopped or changed")
	if len(here) < 2 || len(holders) == 0 { // Shards that are placed from now on are spread by Place.
		b.finish()
	}
	return nil
}

// advance plans if necessary, and makes one batch of moves unless it must wait.
func (b *balancer) advance(ctx context.Context, here []catalog.BrokerRow) error {
	obstacle, err := b.absentHolder(ctx, here)
	b.absent = obstacle != ""
	// The first plan is made even in a pause, so that the status can say how much is waiting.
	if err == nil && !b.planned && b.backoff == 0 {
		err = b.plan(ctx, here)
	}
	if balanced := b.planned && len(b.moves) == 0 && !b.partial; err == nil && obstacle == "" && !balanced {
		obstacle, err = b.checkHealth(ctx)
	}
	if err == nil && obstacle == "" && !b.planned {
		err = b.plan(ctx, here)
	}
	if err != nil {
		return err
	}
	switch calm := b.changed.Add(b.BalanceAfter); {
	case obstacle != "":
		b.planned = false
		b.Progress.set(b.moves, obstacle)
		b.backOff(longestPause)
	case len(b.moves) == 0 && b.partial:
		b.planned = false
		b.Progress.reset()
		b.backOff(longestRetry)
	case len(b.moves) == 0:
		b.finish()
	case b.leaders && time.Now().Before(calm): // This may be a rolling restart.
		b.planned, b.due = false, calm
		b.Progress.set(b.moves, "a broker has recently started, stopped or changed")
	default:
		return b.batch(ctx, here)
	}
	return nil
}

func (b *balancer) backOff(longest time.Duration) {
	b.backoff = job.Backoff{First: time.Second, Max: longest}.After(b.backoff)
	b.due = time.Now().Add(b.backoff)
}

// finish makes the balancer idle. If moves have failed, it looks again later.
func (b *balancer) finish() {
	if b.started {
		b.Logger.Info("rebalancing has finished", "skipped_shards", len(b.failed))
	}
	movedTraffic := b.forTraffic && b.started
	b.due, b.moves, b.planned, b.started, b.backoff = time.Time{}, nil, false, false, 0
	b.forTraffic = false
	if movedTraffic {
		b.skew.noteMoves(time.Now())
		b.due = time.Now() // Idle shards may have to make up for the busy ones.
	}
	if len(b.failed) > 0 {
		b.due = time.Now().Add(longestRetry)
		clear(b.failed)
	}
	b.Progress.reset()
}

// absentHolder describes a broker that holds replicas and is not in service, or returns "".
func (b *balancer) absentHolder(ctx context.Context, here []catalog.BrokerRow) (string, error) {
	holders, err := b.cat.Shards().Holders(ctx)
	if err != nil {
		return "", err
	}
	for _, id := range holders {
		switch i := slices.IndexFunc(here, func(r catalog.BrokerRow) bool { return r.ID == id }); {
		case i < 0:
			return fmt.Sprintf("broker %s is down", id), nil
		case here[i].Draining:
			return fmt.Sprintf("broker %s is draining", id), nil
		case b.Fitness.Of(here[i]).Demoted():
			return fmt.Sprintf("broker %s is demoted", id), nil
		}
	}
	return "", nil
}

// checkHealth says what is wrong with the cluster, or returns "".
func (b *balancer) checkHealth(ctx context.Context) (string, error) {
	began := time.Now()
	if b.Unhealthy == nil || began.Before(b.healthy) {
		return "", nil
	}
	why, err := b.Unhealthy(ctx)
	if why == "" && err == nil {
		// A check has every broker visit its shards, so a large cluster is checked less often.
		b.healthy = time.Now().Add(4 * time.Since(began))
	}
	return why, err
}

// plan replaces the list of moves. It reads the rows of the shards only if their counts call for a move.
func (b *balancer) plan(ctx context.Context, here []catalog.BrokerRow) error {
	l := layout{brokers: b.inService(here), pinned: b.failed, keepReplicas: b.Mover == nil || b.RebalanceRate <= 0}
	reports, complete := b.askLoad(ctx, l.brokers)
	l.rates = load.Rates(reports)
	l.byTraffic = complete && len(l.rates) > 0
	if b.forTraffic {
		l.keepTotals = true
		return b.planFrom(l, b.busyRows(ctx, l.rates), here)
	}
	if b.Census != nil && !b.started && len(b.failed) == 0 {
		if err := b.planFrom(l, b.Census.Rows(ctx), here); err != nil || len(b.moves) == 0 {
			return err
		}
		b.moves, b.planned = nil, false // These moves name no shards.
	}
	return b.planFrom(l, b.cat.Shards().EachServed(ctx), here)
}

func (b *balancer) planFrom(l layout, rows iter.Seq2[catalog.ShardRow, error], here []catalog.BrokerRow) error {
	for row, err := range rows {
		if err != nil {
			return err
		}
		if slices.ContainsFunc(here, func(r catalog.BrokerRow) bool { return r.ID == row.Leader.Broker }) {
			l.shards = append(l.shards, row)
		}
	}
	slices.SortStableFunc(l.shards, func(x, y catalog.ShardRow) int { return x.Leader.Compare(y.Leader) })
	var p movePlan
	if b.started || b.forTraffic {
		p, b.leaders = planMoves(l), false
	} else {
		p, b.leaders = planIfUneven(l)
	}
	b.moves, b.planned, b.partial = p.moves, true, p.partial
	return nil
}

// batch makes about one second's worth of moves, and sets the time of the next batch.
func (b *balancer) batch(ctx context.Context, here []catalog.BrokerRow) error {
	if !b.started {
		b.Logger.Info("rebalancing replicas and leaders", "moves", len(b.moves))
	}
	b.started, b.leaders = true, false
	b.Progress.set(b.moves, "")
	began := time.Now()
	n, seconds := batchSize(b.moves, b.RebalanceRate)
	errs, slots := make([]error, n), make(chan struct{}, concurrentMoves)
	var running sync.WaitGroup
	for i, m := range b.moves[:n] {
		slots <- struct{}{}
		running.Go(func() {
			errs[i] = b.execute(ctx, here, m)
			<-slots
		})
	}
	running.Wait()
	if err := errors.Join(errs...); final(err) || ctx.Err() != nil {
		return err
	}
	failures := 0
	for i, m := range b.moves[:n] {
		if errs[i] == nil {
			b.Progress.moved(m)
			continue
		}
		b.failed[m.shard], b.planned = true, false
		if !is(errs[i], errObsolete, meta.ErrNotFound) {
			failures++
			b.Progress.failures.Inc()
			b.Logger.Warn("a move for rebalancing failed; other shards are moved instead", "shard", m.shard.String(), "from", m.from.Broker, "to", m.to.Broker, "error", errs[i])
		}
	}
	b.moves = b.moves[n:]
	b.Progress.set(b.moves, "")
	if failures > 0 {
		b.backOff(longestRetry)
	} else {
		b.backoff = 0
	}
	if next := began.Add(time.Duration(seconds * float64(time.Second))); next.After(b.due) {
		b.due = next
	}
	return nil
}

// batchSize returns how many of the first moves make up a batch, and how many seconds the rates
// allot to them. A batch has each shard once, because its moves run concurrently.
func batchSize(moves []move, replicasPerSecond float64) (n int, seconds float64) {
	var replicas, handovers float64
	shards := map[meta.ShardID]bool{}
	for _, m := range moves {
		if shards[m.shard] || handovers == handoversPerSecond || !m.leadership && replicas >= math.Ceil(replicasPerSecond) {
			break
		}
		shards[m.shard] = true
		if m.leadership {
			handovers++
		} else {
			replicas++
			seconds = replicas / replicasPerSecond
		}
	}
	return len(shards), max(seconds, handovers/handoversPerSecond)
}

var errObsolete = errors.New("the shard has changed since the move was planned")

// execute makes one move. It reads the shard's row before every step, so a shard that has begun
// to hibernate since the plan was made is left alone.
func (b *balancer) execute(ctx context.Context, here []catalog.BrokerRow, m move) error {
	registration := func(of meta.Member) (catalog.BrokerRow, error) {
		if i := slices.IndexFunc(here, func(r catalog.BrokerRow) bool { return member(r) == of }); i >= 0 {
			return here[i], nil
		}
		return catalog.BrokerRow{}, errObsolete
	}
	added, failures := false, 0
	for range 4 + moveAttempts {
		row, err := b.cat.Shard(ctx, m.shard)
		if err != nil {
			return err
		}
		var at catalog.BrokerRow
		switch next, members := m.next(row, added); next {
		case moveDone:
			return nil
		case moveObsolete:
			return errObsolete
		case grantReceiver:
			if at, err = registration(m.to); err == nil {
				_, err = b.grant(ctx, row, at)
			}
		case changeMembers:
			added = added || len(members) > len(row.Members)
			if at, err = registration(row.Leader); err == nil {
				_, err = b.ask(ctx, at, row, members)
			}
		}
		if err == nil {
			continue
		}
		// Only a move with several steps is retried here, because it would leave a second replica.
		if failures++; !added || failures == moveAttempts || final(err) {
			return err
		}
		job.Sleep(ctx, time.Second)
	}
	return meta.Errorf(meta.ErrConflict, "shard %s keeps changing during the move", m.shard)
}
