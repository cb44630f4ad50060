package fitness

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// interval is the time between two rounds of probes.
const interval = time.Second

// ErrNotProbed is the error of a probe that failed for an unrelated reason, such as the limit on
// open files. It says nothing about the part or the other broker.
var ErrNotProbed = errors.New("the probe was not sent")

// Answer is the result of probing another broker.
type Answer struct {
	Report    *Report       // Nil if the broker is starting.
	RoundTrip time.Duration // It excludes the time to connect.
}

// Probe makes one call to a broker's advertised address, as a new client would.
type Probe func(context.Context, catalog.BrokerRow) (Answer, error)

// Sensor tests the disk or the bucket.
type Sensor struct {
	// Check is called every second, and returns a fault that is known without a probe.
	Check func() error
	// Probe does a small, fixed piece of work. Pause is the extra time after one, if it costs money.
	Probe func(context.Context) error
	Pause time.Duration
}

// CatalogMember is the catalog's member in this process. Package etcdkv documents the methods.
type CatalogMember interface {
	Leads() bool
	YieldLeadership(ctx context.Context, to []string) error
}

// Host is the running broker as a [Monitor] sees it. Sensors and Member are optional.
type Host struct {
	Self    meta.BrokerID
	Boot    meta.BootNonce
	Catalog *catalog.Catalog
	Member  CatalogMember
	Sensors map[Part]Sensor
	Probe   Probe

	// Registered lists the registered brokers without waiting for the catalog.
	Registered func() []catalog.BrokerRow
	// Connected reports whether the connection for replication to a broker is open.
	Connected func(meta.BrokerID) bool
	// StepAside is called every few seconds while another broker is fitter than this one.
	StepAside func(context.Context)
}

// Monitor measures one broker, and knows the fitness of all. Until it runs, and if it is nil, every
// broker is fit. It is safe for concurrent use.
type Monitor struct {
	logger  *slog.Logger
	metrics metrics
	meters  map[Part]*Meter
	view    atomic.Pointer[view]
	report  atomic.Pointer[func() Report] // Set by Run.

	mu         sync.Mutex
	peers      map[meta.BrokerID]*peer
	stored     stored
	scheduling []time.Duration
}

// New returns a monitor, and registers its metrics.
func New(logger *slog.Logger, registry prometheus.Registerer) *Monitor {
	m := &Monitor{
		logger:  logger,
		metrics: newMetrics(registry),
		meters:  map[Part]*Meter{Disk: newMeter(Disk), Bucket: newMeter(Bucket), Catalog: newMeter(Catalog)},
		peers:   map[meta.BrokerID]*peer{},
	}
	m.view.Store(newView())
	return m
}

// RecordCatalog takes the result of a round trip to the catalog. The broker makes one every second.
func (m *Monitor) RecordCatalog(took time.Duration, err error) {
	if m != nil {
		m.meters[Catalog].record(took, err)
	}
}

// Meter returns the meter of the disk or the bucket.
func (m *Monitor) Meter(part Part) *Meter { return m.meters[part] }

// Report returns this broker's report, or false if the monitor does not run yet.
func (m *Monitor) Report() (Report, bool) {
	report := m.report.Load()
	if report == nil {
		return Report{}, false
	}
	return (*report)(), true
}

// running is a monitor together with its broker.
type running struct {
	*Monitor
	Host
	tasks sync.WaitGroup

	// Each of these is set while its task runs.
	judging, yielding, steppingAside atomic.Bool

	// Only the task that judges uses these.
	proposal  Verdict
	proposals int // The rounds in a row that have had this result.
}

// Run measures and judges until ctx ends.
func (m *Monitor) Run(ctx context.Context, h Host) {
	r := &running{Monitor: m, Host: h}
	defer r.tasks.Wait()
	m.report.Store(new(r.ownReport))
	r.tasks.Go(func() { r.followVerdict(ctx) })
	sensing := map[Part]*atomic.Bool{Disk: {}, Bucket: {}}
	measure := func(ctx context.Context) error {
		r.probePeers(ctx)
		if r.alone() {
			return nil
		}
		r.measureScheduling()
		r.publish()
		e := r.evidence()
		for part, sensor := range r.Sensors {
			r.start(sensing[part], func() { r.sense(ctx, part, sensor, e) })
		}
		r.start(&r.judging, func() { r.judge(ctx, e) })
		if r.Outranked() {
			r.start(&r.steppingAside, func() {
				r.StepAside(ctx)
				job.Sleep(ctx, yieldPause)
			})
		}
		if r.Member != nil && r.Member.Leads() {
			r.start(&r.yielding, func() { r.yieldCatalog(ctx, e) })
		}
		return nil
	}
	_ = job.Periodic{Name: job.Fitness, Pass: measure, Delay: interval, Every: interval}.Run(ctx) // No pass ends the job.
}

// start runs a task in the background unless its last run has not ended, so that a part that hangs
// holds up only its own task.
func (r *running) start(busy *atomic.Bool, task func()) {
	if busy.Swap(true) {
		return
	}
	r.tasks.Go(func() {
		defer busy.Store(false)
		task()
	})
}

// alone reports whether there is neither another broker nor a verdict to lift.
func (m *Monitor) alone() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.peers) == 0 && len(m.stored.verdict) == 0
}

func (m *Monitor) measureScheduling() {
	began := time.Now()
	runtime.Gosched()
	waited := time.Since(began)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.scheduling = append(m.scheduling[max(0, len(m.scheduling)+1-2*window):], waited)
}

// sense probes the disk or the bucket if there is a reason to.
func (r *running) sense(ctx context.Context, part Part, s Sensor, e Evidence) {
	meter := r.meters[part]
	checking := meter.Begin(0)
	err := s.Check()
	meter.End(checking, false)
	if err != nil {
		meter.record(0, err)
		return
	}
	asked := e.asksFor(part)
	if r.Own().Part == part {
		asked = max(asked, slowness)
	}
	if !meter.needsProbe(asked) {
		return
	}
	began := time.Now()
	probing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	meter.beginProbe()
	err = s.Probe(probing)
	if errors.Is(err, ErrNotProbed) {
		meter.cancelProbe()
		return
	}
	meter.record(time.Since(began), err)
	if err == nil {
		job.Sleep(ctx, s.Pause-time.Since(began))
	}
}

// asksFor returns the worst trouble that a broker has with a part, which the others should then probe too.
func (e Evidence) asksFor(part Part) (asked urgency) {
	for id, report := range e.Reports {
		// A broker that is failing returns by its own probes, and needs no comparison.
		if was := e.Previous.Of(id, report.Boot); was.State == Failing && was.Part == part && report.Parts[part].Failing > 0 {
			continue
		}
		if report.Parts[part].Failing >= probeTimeout || report.Parts[part].Error != "" {
			return failure
		}
		// The catalog's writes are not measured, so trouble with it may come from the disk of a member.
		if report.Parts[part].Troubled || part == Disk && report.Parts[Catalog].Troubled {
			asked = slowness
		}
	}
	return asked
}

// ownReport returns what this broker has measured.
func (r *running) ownReport() Report {
	report := Report{Broker: r.Self, Boot: r.Boot, Parts: map[Part]Condition{}, Links: r.links()}
	for part, meter := range r.meters {
		if c := meter.condition(); c != (Condition{}) {
			report.Parts[part] = c
		}
	}
	report.Unregistered = r.unregisteredReports()
	r.mu.Lock()
	defer r.mu.Unlock()
	report.Verdict = r.stored.verdict
	if len(r.scheduling) > 0 {
		report.Scheduling = slices.Max(r.scheduling)
	}
	return report
}

// evidence collects what this broker knows without reading the catalog. It lacks the count of dead brokers.
func (r *running) evidence() Evidence {
	e := Evidence{
		Registered: map[meta.BrokerID]meta.BootNonce{},
		Reports:    map[meta.BrokerID]Report{r.Self: r.ownReport()},
		Age:        map[meta.BrokerID]time.Duration{},
	}
	for _, row := range r.Registered() {
		e.Registered[row.ID] = row.Boot
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, p := range r.peers {
		if report := p.freshReport(); report != nil {
			e.Reports[id] = *report
		}
	}
	e.addRelayed()
	e.Previous = r.stored.verdict
	for id, since := range r.stored.since {
		e.Age[id] = time.Since(since)
	}
	return e
}

// addRelayed adds the reports of the unregistered brokers that only others reach.
func (e Evidence) addRelayed() {
	for _, relay := range slices.Collect(maps.Values(e.Reports)) {
		for _, report := range relay.Unregistered {
			_, registered := e.Registered[report.Broker]
			if _, known := e.Reports[report.Broker]; !known && !registered {
				e.Reports[report.Broker] = report
			}
		}
	}
}
