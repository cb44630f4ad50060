package fitness

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
)

// view is the verdict by which this broker acts. It is read without a lock, and replaced when it changes.
type view struct {
	verdict   Verdict
	own       Standing
	outranked bool // A registered broker is fitter than this one.
	sidelined bool // This broker is impaired, and a registered one is not.

	current context.Context // It ends when the view is replaced.
	end     context.CancelFunc
}

func newView() *view {
	v := new(view)
	v.current, v.end = context.WithCancel(context.Background())
	return v
}

func (m *Monitor) load() view {
	if m == nil {
		return view{current: context.Background()}
	}
	return *m.view.Load()
}

// Verdict returns the fitness of all brokers. The caller must not change it.
func (m *Monitor) Verdict() Verdict { return m.load().verdict }

// Of returns the standing of a registered broker.
func (m *Monitor) Of(b catalog.BrokerRow) Standing { return m.Verdict().Of(b.ID, b.Boot) }

// Own returns the standing of this broker.
func (m *Monitor) Own() Standing { return m.load().own }

// Outranked reports whether a registered broker is fitter than this one.
func (m *Monitor) Outranked() bool { return m.load().outranked }

// Sidelined reports whether clients should use another broker. It is never true on all brokers.
func (m *Monitor) Sidelined() bool { return m.load().sidelined }

// Unchanged returns a context that ends when the result of another method above changes.
func (m *Monitor) Unchanged() context.Context { return m.load().current }

// publish replaces the view if it is out of date.
func (r *running) publish() {
	rows := r.Registered()
	r.mu.Lock()
	defer r.mu.Unlock()
	next := newView()
	next.verdict = r.newestVerdict()
	next.own = next.verdict.Of(r.Self, r.Boot)
	for _, row := range rows {
		if other := next.verdict.Of(row.ID, row.Boot); row.ID != r.Self && other.State.Rank() < next.own.State.Rank() {
			next.outranked = true
			next.sidelined = next.sidelined || next.own.Impaired() && !other.Impaired()
		}
	}
	was := r.view.Load()
	if maps.Equal(was.verdict, next.verdict) && was.outranked == next.outranked && was.sidelined == next.sidelined {
		return
	}
	r.view.Store(next)
	was.end()
	r.logChanges(was.verdict, next.verdict)
	r.metrics.update(was.own, next.own)
}

// newestVerdict returns the stored verdict. A broker that cannot read the catalog learns it from one
// that can. m.mu is held.
func (m *Monitor) newestVerdict() Verdict {
	if m.meters[Catalog].condition().Failing == 0 {
		return m.stored.verdict
	}
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		if report := m.peers[id].freshReport(); report != nil && report.Parts[Catalog].Working > 0 {
			return report.Verdict
		}
	}
	return m.stored.verdict
}

func (m *Monitor) logChanges(before, after Verdict) {
	for id, s := range after {
		switch was := before[id]; {
		case s.sameState(was):
		case s.State == Recovering:
			m.logger.Info("a demoted broker leads again once it has worked without a fault", "demoted", id, "part", s.Part, "after", s.Hold)
		case s.Demoted():
			m.logger.Warn("a broker is demoted, so other brokers lead in its place", "demoted", id, "part", s.Part, "state", s.State, "detail", s.Detail)
		case was.Demoted():
			m.logger.Info("a broker is no longer demoted", "demoted", id)
		}
	}
}

// metrics describe this broker's own standing.
type metrics struct {
	demoted   *prometheus.GaugeVec
	demotions prometheus.Counter
}

func newMetrics(registry prometheus.Registerer) metrics {
	m := metrics{
		demoted: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "varve_broker_demoted", Help: "1 while this broker is demoted, by the part at fault: disk, bucket, network or catalog.",
		}, []string{"part"}),
		demotions: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_broker_demotions_total", Help: "Times that this broker was demoted."}),
	}
	registry.MustRegister(m.demoted, m.demotions)
	m.update(Standing{}, Standing{})
	return m
}

func (m metrics) update(was, is Standing) {
	if is.Demoted() && !was.Demoted() {
		m.demotions.Inc()
	}
	for _, part := range []Part{Disk, Network, Bucket, Catalog} {
		value := 0.0
		if part == is.Part {
			value = 1
		}
		m.demoted.WithLabelValues(string(part)).Set(value)
	}
}
