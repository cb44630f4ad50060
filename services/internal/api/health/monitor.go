package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/recovery/planner"
)

// askTimeout is how long another broker may take to send its report.
const askTimeout = 2 * time.Second

// Options configure a [Monitor]. Broker, Catalog and Ask are required.
type Options struct {
	Broker  *broker.Broker
	Catalog *catalog.Catalog
	// Ask gets the report of another broker.
	Ask func(ctx context.Context, of catalog.BrokerRow) (Report, error)
	// CatalogMember describes the catalog member in this process, if there is one.
	CatalogMember func() (CatalogMember, bool)
	// CatalogDiskFull reports whether that member lives on its reserve of disk space.
	CatalogDiskFull func() bool
	// Limits adds the limits that neither the broker nor the catalog member knows.
	Limits func(*fill.Survey)
	// Bucket returns an error while the broker must not write to the bucket.
	Bucket func() error
	// Transactions returns an error while a transaction that this broker coordinates is overdue.
	Transactions func() error
	// SignIn lists the problems of identity providers and their rules.
	SignIn func() []problem.Problem
	// Rebalancing returns the work that this broker has left as the controller.
	Rebalancing func() Rebalancing
	// Pushes describes the pushes that fail or that a restore has paused. It may be nil.
	Pushes func() []problem.Problem
	// Feeds returns this broker's part of the state of each feed. It may be nil.
	Feeds func() []feed.Report
}

// CatalogMember describes the catalog member in this process.
type CatalogMember struct {
	HasLeader, IsLeader     bool
	Bytes, UsedBytes, Quota int64
	Voters                  int
}

// Monitor answers questions about health. It is safe for concurrent use.
type Monitor struct {
	opts     Options
	stopping atomic.Bool
	replicas syncSurvey
	outage   outageSurvey

	lastLimits atomic.Pointer[limitSurvey]
}

// New returns a monitor.
func New(o Options) *Monitor {
	if o.CatalogMember == nil {
		o.CatalogMember = func() (CatalogMember, bool) { return CatalogMember{}, false }
	}
	if o.Transactions == nil {
		o.Transactions = func() error { return nil }
	}
	if o.Bucket == nil {
		o.Bucket = func() error { return nil }
	}
	if o.Rebalancing == nil {
		o.Rebalancing = func() Rebalancing { return Rebalancing{} }
	}
	return &Monitor{opts: o}
}

// Cluster is the health of the whole cluster. Hibernating shards are counted only if they are damaged.
type Cluster struct {
	Healthy, Offline, UnderReplicated, Unarchivable int
	// Damaged counts the unarchivable shards that have lost objects.
	Damaged int

	Shards     []Shard // with a problem, the most severe first
	More       bool    // more shards have a problem than Shards names
	Problems   []problem.Problem
	ArchiveLag time.Duration
	Log        LogForecast // of the log that would be full first

	Rebalancing Rebalancing    // It is no problem, and does not make the cluster unhealthy.
	Steps       []string       // These are left after a restore, and are no problems either.
	Notices     []string       // Recent events, which are no problems.
	Holds       []catalog.Hold // The notices name the first of these.
	Verified    catalog.Verified
}

// Cluster judges every shard that has replicas, and names at most limit unhealthy ones.
func (m *Monitor) Cluster(ctx context.Context, limit int) (Cluster, error) {
	c, e, err := m.survey(ctx)
	if err == nil {
		c.Steps, err = planner.Steps(ctx, m.opts.Catalog)
	}
	if err != nil {
		return c, err
	}
	return m.judgeShards(ctx, c, e, limit)
}

// survey finds the problems of the brokers. Its cost does not depend on the number of shards.
func (m *Monitor) survey(ctx context.Context) (c Cluster, _ *evidence, _ error) {
	registered, err := m.opts.Catalog.Brokers().List(ctx)
	if err != nil {
		return c, nil, err
	}
	holders, err := m.opts.Catalog.Shards().Holders(ctx)
	if err != nil {
		return c, nil, err
	}
	e := &evidence{brokers: m.gather(ctx, registered), holders: holders}
	c.addDemotions(m.opts.Broker.Fitness().Verdict(), registered)
	listed := len(registered) // The brokers that the status names.
	for _, b := range registered {
		w := e.brokers[b.ID]
		if w.err != nil {
			c.Problems = append(c.Problems, problem.New(problem.BrokerUnresponsive, "broker %s is registered but does not answer: %v", b.ID, w.err).Of(string(b.ID)))
		}
		for _, p := range w.report.Problems {
			c.Problems = append(c.Problems, p.ReportedBy(string(b.ID)))
		}
		for _, notice := range w.report.Notices {
			c.Notices = append(c.Notices, fmt.Sprintf("broker %s: %s", b.ID, notice))
		}
		c.ArchiveLag = max(c.ArchiveLag, w.report.ArchiveLag)
		c.Log = sooner(c.Log, w.report.Log)
		c.Rebalancing = cmp.Or(c.Rebalancing, w.report.Rebalancing)
	}
	for _, id := range holders {
		if _, ok := e.brokers[id]; !ok {
			listed++
			c.Problems = append(c.Problems, problem.New(problem.BrokerDown, "broker %s is down and still holds replicas", id).Of(string(id)))
		}
	}
	e.replicas = m.opts.Broker.Replicas()
	if listed < e.replicas {
		c.Problems = append(c.Problems, problem.New(problem.TooFewBrokers, "each shard should have %d replicas and needs at least %d, but the cluster has %s: %s",
			e.replicas, m.opts.Broker.MinReplicas(), unit.Count(len(registered), "running broker"), broker.TooFewBrokersAdvice))
	}
	m.surveyClocks(&c, e)
	if err := m.surveyCopies(ctx, &c); err != nil {
		return c, nil, err
	}
	if err := m.surveyHolds(ctx, &c); err != nil {
		return c, nil, err
	}
	if err := m.surveyInherit(ctx, &c, e); err != nil {
		return c, nil, err
	}
	err = m.surveyBucket(ctx, &c, e)
	return c, e, err
}

// judgeShards adds to c the verdicts on all shards that have replicas.
func (m *Monitor) judgeShards(ctx context.Context, c Cluster, e *evidence, limit int) (Cluster, error) {
	var bySeverity [3][]Shard
	asleep := maps.Clone(e.damaged)
	add := func(s Shard) {
		delete(asleep, s.ID)
		if severity, unhealthy := c.count(s); unhealthy && len(bySeverity[severity]) <= limit {
			bySeverity[severity] = append(bySeverity[severity], s)
		}
	}
	rows, others, err := m.rowsToJudge(ctx, e)
	if err != nil {
		return Cluster{}, err
	}
	c.Healthy += others
	c.Damaged = len(e.damaged)
	for row, err := range rows {
		if err != nil {
			return Cluster{}, err
		}
		add(e.judge(row))
	}
	for _, id := range slices.SortedFunc(maps.Keys(asleep), meta.ShardID.Compare) {
		add(Shard{ID: id, Unarchivable: true, Reasons: []string{asleep[id]}})
	}
	c.Shards = slices.Concat(bySeverity[:]...)
	if c.More = len(c.Shards) > limit; c.More {
		c.Shards = c.Shards[:limit]
	}
	return c, nil
}

// count adds a shard to the totals and ranks its problem; 0 is the most severe.
func (c *Cluster) count(s Shard) (severity int, unhealthy bool) {
	if s.UnderReplicated {
		c.UnderReplicated++
		severity = 2
	}
	if s.Unarchivable {
		c.Unarchivable++
		severity = 1
	}
	if s.Offline {
		c.Offline++
		severity = 0
	}
	if unhealthy = s.Offline || s.UnderReplicated || s.Unarchivable; !unhealthy {
		c.Healthy++
	}
	return severity, unhealthy
}

// gather asks all registered brokers for their reports at the same time.
func (m *Monitor) gather(ctx context.Context, registered []catalog.BrokerRow) map[meta.BrokerID]witness {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	self, _ := m.opts.Broker.Identity()
	answers := make([]witness, len(registered))
	var asking sync.WaitGroup
	for i, b := range registered {
		asking.Go(func() {
			w := witness{storage: b.Storage, registered: b.Revision}
			if b.ID == self.Broker {
				w.report = m.Report()
			} else if w.report, w.err = m.opts.Ask(ctx, b); w.err == nil && w.report.Member.Broker != b.ID {
				w.report, w.err = Report{}, fmt.Errorf("broker %s answers at its address", w.report.Member.Broker)
			}
			answers[i] = w
		})
	}
	asking.Wait()
	all := make(map[meta.BrokerID]witness, len(registered))
	for i, b := range registered {
		all[b.ID] = answers[i]
	}
	return all
}
