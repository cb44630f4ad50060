package health

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/broker"
)

// maxLag is how many committed entries a follower may lack before its shard counts as
// under-replicated. A follower that keeps up lacks only the entries that are in flight.
const maxLag = 4096

// Report is what one broker knows about its own health.
type Report struct {
	Member     meta.Member
	Shards     map[meta.ShardID]ShardReport // only shards with a problem
	Problems   []problem.Problem            // of the broker as a whole
	Notices    []string
	ArchiveLag time.Duration
	Log        LogForecast
	LogFault   string // why the log takes no appends; empty if it does
	// Rebalancing is zero unless the broker is the controller.
	Rebalancing Rebalancing
}

func (r Report) has(kind problem.Kind) bool {
	return slices.ContainsFunc(r.Problems, func(p problem.Problem) bool { return p.Kind == kind })
}

// Rebalancing is the work that the controller has left to even out the brokers.
type Rebalancing struct {
	Replicas, Leaders int    // The moves that are planned and not yet made.
	Paused            string // Why the moves wait, or "" if they are being made.
}

// ShardReport is what one broker knows about a problem of one shard.
type ShardReport struct {
	Faulty       []Fault // replicas that do not count toward a quorum
	Lagging      []Fault // replicas that work but are far behind
	ArchiveError string
	Stalled      string // why the shard takes no appends, if the broker is its leader
}

// Fault says what is wrong with one replica.
type Fault struct {
	Member meta.Member
	Reason string
}

// Report returns this broker's report. It visits every shard that the broker holds.
func (m *Monitor) Report() Report {
	b := m.opts.Broker
	r := Report{Shards: map[meta.ShardID]ShardReport{}, Problems: m.problems(), Rebalancing: m.opts.Rebalancing()}
	r.Member, _ = b.Identity()
	log := b.LogCondition()
	r.Log = forecast(r.Member.Broker, log)
	r.LogFault = logFault(log)
	if why := m.catalogFault(); why != "" {
		r.Problems = append(r.Problems, problem.New(problem.CatalogUnreachable, "%s", why))
	}
	r.Problems = append(r.Problems, nearLimits(m.limits())...)
	if m.opts.SignIn != nil { // These may name internal addresses, so /readyz does not show them.
		r.Problems = append(r.Problems, m.opts.SignIn()...)
	}
	if m.opts.Feeds != nil {
		var behind []string
		behind, r.Notices = judgeFeeds(m.opts.Feeds())
		for _, text := range behind {
			r.Problems = append(r.Problems, problem.New(problem.Delivery, "%s", text))
		}
	}
	if err := m.clockDoubt(); err != nil && !b.Clock().NeedsOperator() {
		r.Notices = append(r.Notices, err.Error())
	}
	if text := b.ReplicasNotice(); text != "" {
		r.Notices = append(r.Notices, text)
	}
	if m.opts.Pushes != nil {
		r.Problems = append(r.Problems, m.opts.Pushes()...)
	}
	for id, why := range b.Ailing() {
		r.Shards[id] = ShardReport{Faulty: []Fault{{r.Member, why.Error()}}}
	}
	b.Progress(func(id meta.ShardID, p broker.Progress) {
		s := r.Shards[id]
		s.Stalled = p.Stalled
		for _, f := range p.Followers {
			if f.Fault != "" {
				s.Faulty = append(s.Faulty, Fault{f.Member, f.Fault})
			} else if f.Behind > maxLag {
				s.Lagging = append(s.Lagging, Fault{f.Member, fmt.Sprintf("it is %d entries behind the leader", f.Behind)})
			}
		}
		if len(s.Faulty)+len(s.Lagging) > 0 || s.Stalled != "" {
			r.Shards[id] = s
		}
	})
	for _, a := range b.Archiver().States() {
		r.ArchiveLag = max(r.ArchiveLag, a.Lag)
		if a.Err != nil {
			s := r.Shards[a.Shard]
			s.ArchiveError = a.Err.Error()
			r.Shards[a.Shard] = s
		}
	}
	return r
}

// clockDoubt returns why the clock is in doubt, if any stream depends on it.
func (m *Monitor) clockDoubt() error {
	if !m.opts.Broker.Clock().ExpiresByAge() {
		return nil
	}
	return m.opts.Broker.Clock().ExpirySuspended()
}

// problems lists what is wrong with the broker as a whole while it still serves.
func (m *Monitor) problems() []problem.Problem {
	var list []problem.Problem
	add := func(kind problem.Kind, text string) { list = append(list, problem.New(kind, "%s", text)) }
	if p, ok := m.logProblem(); ok {
		list = append(list, p)
	}
	if err := m.clockDoubt(); err != nil && m.opts.Broker.Clock().NeedsOperator() {
		add(problem.Clock, err.Error())
	}
	if text := m.opts.Broker.MemoryProblem(); text != "" {
		add(problem.LowMemory, text)
	}
	if err := m.opts.Transactions(); err != nil {
		add(problem.TransactionOverdue, err.Error())
	}
	if err := m.opts.Bucket(); errors.Is(err, meta.ErrForeign) {
		add(problem.BucketNotOwned, err.Error())
	} else if err != nil {
		add(problem.BucketUnverified, err.Error())
	}
	if m.opts.CatalogDiskFull != nil && m.opts.CatalogDiskFull() {
		add(problem.CatalogDiskFull, "the catalog's disk is full: free some space, or enlarge the volume")
	}
	if text := m.opts.Broker.Journal().Problem(); text != "" {
		add(problem.JournalBehind, text)
	}
	return append(list, m.opts.Broker.Compactor().Problems()...)
}

// AnnounceStop makes the broker not ready before it begins to stop.
func (m *Monitor) AnnounceStop() { m.stopping.Store(true) }

// Readiness says whether the broker should get requests. It is not ready if there are
// reasons. Warnings are problems that other brokers are likely to share, or that affect
// only some streams, so sending clients elsewhere would not help.
func (m *Monitor) Readiness() (reasons, warnings []string) {
	c := m.opts.Broker.Condition()
	if c.Stopping || m.stopping.Load() {
		reasons = append(reasons, "the broker is stopping")
	}
	switch why := m.catalogFault(); {
	case why == "":
	case m.othersLackCatalog():
		warnings = append(warnings, why)
	default:
		reasons = append(reasons, why)
	}
	if err := m.opts.Broker.Err(); err != nil {
		reasons = append(reasons, "the write-ahead log failed: "+err.Error())
	}
	reasons = append(reasons, demotionReasons(m.opts.Broker.Fitness())...)
	var limits fill.Survey
	m.surveyCatalog(&limits) // The other limits cost too much for a probe.
	warnings = slices.Concat(warnings, problem.Texts(m.problems()), problem.Texts(nearLimits(&limits)))
	failing := 0
	for _, a := range m.opts.Broker.Archiver().States() {
		if a.Err != nil {
			failing++
		}
	}
	if failing > 0 {
		warnings = append(warnings, fmt.Sprintf("unarchivable shards on this broker: %d; `varve cluster status` names them", failing))
	}
	return reasons, warnings
}
