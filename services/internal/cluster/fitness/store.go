package fitness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// This file has the monitor's dealings with the catalog.

const (
	// confirmations is how many rounds in a row must have the same result before it is stored. The reports
	// of one round differ in age, so a shared fault can look like one broker's for a moment.
	confirmations = 3
	// catalogTimeout bounds one attempt to store a verdict.
	catalogTimeout = 10 * time.Second
	// yieldPause is the least time between two attempts to hand over leadership.
	yieldPause = 3 * time.Second
)

// stored is the verdict in the catalog.
type stored struct {
	verdict Verdict
	since   map[meta.BrokerID]time.Time // When this broker first saw each state.
}

// readVerdict takes a value that it cannot decode for an empty verdict, which the next one replaces.
func readVerdict(ctx context.Context, c *catalog.Catalog) (Verdict, meta.Revision, error) {
	value, revision, err := c.Brokers().Fitness(ctx)
	if err != nil {
		return nil, 0, err
	}
	var v Verdict
	if json.Unmarshal(value, &v) != nil {
		return nil, revision, nil
	}
	return v, revision, nil
}

// followVerdict reads the verdict whenever it changes.
func (r *running) followVerdict(ctx context.Context) {
	_ = job.Periodic{
		Name: job.Fitness, Delay: job.UntilWoken, Await: job.Changes(r.Catalog.Changed, catalog.AreaFitness), Retry: job.Constant(interval),
		Pass: func(ctx context.Context) error {
			v, _, err := readVerdict(ctx, r.Catalog)
			if err != nil {
				return err
			}
			r.remember(v)
			r.publish()
			return nil
		},
	}.Run(ctx) // No pass ends the job.
}

func (m *Monitor) remember(v Verdict) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := stored{verdict: v, since: map[meta.BrokerID]time.Time{}}
	for id, s := range v {
		next.since[id] = time.Now()
		if s.sameState(m.stored.verdict[id]) {
			next.since[id] = m.stored.since[id]
		}
	}
	m.stored = next
}

// judge makes one round's verdict, and stores it if that is this broker's task.
func (r *running) judge(ctx context.Context, e Evidence) {
	if len(e.Previous) == 0 && len(Judge(e)) == 0 {
		r.proposals = 0
		return // A sound cluster costs the catalog nothing.
	}
	if _, registered := e.Registered[r.Self]; !registered || e.Reports[r.Self].Parts[Catalog].fails() {
		return // Its list of brokers may be out of date.
	}
	bounded, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	err := r.propose(bounded, e)
	if err != nil && ctx.Err() == nil && !errors.Is(err, meta.ErrConflict) {
		r.logger.Warn("cannot update the list of demoted brokers; trying again", "error", err)
	}
}

func (r *running) propose(ctx context.Context, e Evidence) error {
	next := Judge(e)
	if next.has(Slow) || next.has(Recovering) {
		holders, err := r.Catalog.Shards().Holders(catalog.Recent(ctx))
		if err != nil {
			return err
		}
		for _, id := range holders {
			if _, registered := e.Registered[id]; !registered {
				e.Dead++
			}
		}
		next = Judge(e)
	}
	if !maps.EqualFunc(next, r.proposal, Standing.sameState) {
		r.proposals = 0
	}
	r.proposal = next
	r.proposals++
	if r.proposals < confirmations || maps.Equal(next, e.Previous) {
		return nil
	}
	controller, err := r.Catalog.Elections().Controller(ctx)
	if err != nil {
		return err
	}
	if controller != r.Self && !r.standsIn(controller, e.Previous, next) {
		return nil
	}
	current, revision, err := readVerdict(ctx, r.Catalog)
	if err != nil {
		return err
	}
	if !maps.Equal(current, e.Previous) {
		return nil // The next round starts from the new verdict.
	}
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return r.Catalog.Brokers().SetFitness(ctx, value, revision)
}

func (v Verdict) has(state State) bool {
	for _, s := range v {
		if s.State == state {
			return true
		}
	}
	return false
}

// standsIn reports whether this broker stores a verdict for a controller that may never do so. An isolated
// controller lacks the reports that show its fault.
func (r *running) standsIn(controller meta.BrokerID, previous, next Verdict) bool {
	own := max(previous.Of(r.Self, r.Boot).State.Rank(), next[r.Self].State.Rank())
	return next[controller].State.Rank() > own
}

// yieldCatalog hands the catalog's leadership to a fitter broker, or to one that all can reach. It does not wait
// for a verdict, because a catalog with a faulty leader may be unable to store one.
func (r *running) yieldCatalog(ctx context.Context, e Evidence) {
	rank := func(id meta.BrokerID) int {
		return max(e.Previous.Of(id, e.Registered[id]).State.Rank(), e.diagnose(id).State.Rank())
	}
	own := max(rank(r.Self), r.Own().State.Rank())
	others := e.others(r.Self)
	slices.SortStableFunc(others, func(a, b meta.BrokerID) int { return cmp.Compare(rank(a), rank(b)) })
	var fitter []string
	for _, id := range others {
		if rank(id) < own || rank(id) == own && e.strands(r.Self, id) {
			fitter = append(fitter, string(id))
		}
	}
	if len(fitter) == 0 {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := r.Member.YieldLeadership(bounded, fitter); err != nil && ctx.Err() == nil {
		r.logger.Warn("cannot hand the catalog's leadership to another broker; trying again", "error", err)
	}
	job.Sleep(ctx, yieldPause)
}
