package migrate

import (
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// rateWindow is over how long a time the rate and the time left are estimated.
const rateWindow = 30 * time.Second

// Progress sums up the rounds of one mover.
type Progress struct {
	Topics   int `json:"topics"`
	Promoted int `json:"promoted"`
	Problems int `json:"problems"` // How many topics have one.
	// Records and Bytes are what this mover has stored.
	Records        int64 `json:"records"`
	Bytes          int64 `json:"bytes"`
	BytesPerSecond int64 `json:"bytes_per_second"`
	// Behind counts the offsets that the copies lack.
	Behind int64 `json:"behind"`
	// CaughtUp says that only those are left that wait for a full segment.
	CaughtUp bool `json:"caught_up"`
	// SecondsLeft is absent if the copy does not gain on the source.
	SecondsLeft *int64 `json:"seconds_left,omitempty"`
	// Failing says that the last round has met a failure that may pass.
	Failing bool `json:"failing"`
}

// Meter estimates a mover's progress, and is its [prometheus.Collector]. It is safe for concurrent use.
type Meter struct {
	mover *Mover

	mu       sync.Mutex
	samples  []sample // Oldest first. The first is the last one before the window.
	topics   []TopicStatus
	last     Progress
	failures int
}

type sample struct {
	at time.Time
	Totals
	behind int64 // It is -1 before the first round.
}

// NewMeter returns a meter that counts from now on.
func NewMeter(m *Mover) *Meter {
	return &Meter{mover: m, samples: []sample{{at: time.Now(), Totals: m.Totals(), behind: -1}}}
}

// Observe takes the results of a round.
func (m *Meter) Observe(topics []TopicStatus, more bool, failure error) Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	if failure == nil {
		m.topics = topics
	}
	totals := m.mover.Totals()
	p := Progress{Topics: len(m.topics), Records: totals.Records, Bytes: totals.Bytes, Failing: failure != nil}
	for _, t := range m.topics {
		p.add(t)
	}
	if p.Failing {
		m.failures++
	}
	p.CaughtUp = !more && !p.Failing
	m.estimate(&p, sample{at: time.Now(), Totals: totals, behind: p.Behind})
	m.last = p
	return p
}

func (p *Progress) add(t TopicStatus) {
	unfinished := t.State == Copying || t.State == NotCopied
	if unfinished {
		p.Behind += t.Behind
	}
	if t.State == Promoted {
		p.Promoted++
	}
	if t.Problem != "" {
		p.Problems++
		p.Failing = p.Failing || unfinished
	}
}

// estimate sets the rate and the time left. That goes by how fast the backlog shrinks, so it allows for the source's producers.
func (m *Meter) estimate(p *Progress, now sample) {
	if first := &m.samples[0]; first.behind < 0 {
		first.behind = now.behind + now.Offsets - first.Offsets
	}
	for len(m.samples) > 1 && now.at.Sub(m.samples[1].at) >= rateWindow {
		m.samples = m.samples[1:]
	}
	then := m.samples[0]
	m.samples = append(m.samples, now)
	seconds := max(now.at.Sub(then.at), time.Millisecond).Seconds()
	p.BytesPerSecond = int64(float64(now.Bytes-then.Bytes) / seconds)
	switch gained := then.behind - now.behind; {
	case p.CaughtUp:
		p.SecondsLeft = new(int64(0))
	case gained > 0:
		p.SecondsLeft = new(int64(math.Ceil(float64(now.behind) / float64(gained) * seconds)))
	}
}

var (
	recordsMetric   = prometheus.NewDesc("varve_migrate_records_total", "Records that this command has copied.", nil, nil)
	bytesMetric     = prometheus.NewDesc("varve_migrate_bytes_total", "Bytes of batches that this command has copied.", nil, nil)
	failuresMetric  = prometheus.NewDesc("varve_migrate_failures_total", "Rounds that met a failure which may pass.", nil, nil)
	leftMetric      = prometheus.NewDesc("varve_migrate_seconds_left", "Estimated time until the copy has caught up; +Inf if it does not gain.", nil, nil)
	stalledMetric   = prometheus.NewDesc("varve_migrate_stalled_writes", "Writes that wait for Varve, which has stored nothing for a while.", nil, nil)
	behindMetric    = prometheus.NewDesc("varve_migrate_behind_offsets", "Offsets that only the source has.", []string{"topic"}, nil)
	overtakenMetric = prometheus.NewDesc("varve_migrate_overtaken_offsets", "Offsets that the source deleted before they were copied.", []string{"topic"}, nil)
	problemMetric   = prometheus.NewDesc("varve_migrate_problem", "1 if the topic has a problem.", []string{"topic", "state"}, nil)
)

// Describe implements [prometheus.Collector].
func (m *Meter) Describe(descriptions chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{recordsMetric, bytesMetric, failuresMetric, leftMetric, stalledMetric, behindMetric, overtakenMetric, problemMetric} {
		descriptions <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *Meter) Collect(metrics chan<- prometheus.Metric) {
	m.mu.Lock()
	topics, last, failures := m.topics, m.last, m.failures
	m.mu.Unlock()
	totals, left := m.mover.Totals(), math.Inf(1)
	stalled := m.mover.stalled.Load()
	if last.SecondsLeft != nil && stalled == 0 {
		left = float64(*last.SecondsLeft)
	}
	metrics <- prometheus.MustNewConstMetric(stalledMetric, prometheus.GaugeValue, float64(stalled))
	metrics <- prometheus.MustNewConstMetric(recordsMetric, prometheus.CounterValue, float64(totals.Records))
	metrics <- prometheus.MustNewConstMetric(bytesMetric, prometheus.CounterValue, float64(totals.Bytes))
	metrics <- prometheus.MustNewConstMetric(failuresMetric, prometheus.CounterValue, float64(failures))
	metrics <- prometheus.MustNewConstMetric(leftMetric, prometheus.GaugeValue, left)
	for _, t := range topics {
		problem := 0.0
		if t.Problem != "" {
			problem = 1
		}
		metrics <- prometheus.MustNewConstMetric(behindMetric, prometheus.GaugeValue, float64(t.Behind), t.Topic)
		metrics <- prometheus.MustNewConstMetric(overtakenMetric, prometheus.GaugeValue, float64(t.Overtaken), t.Topic)
		metrics <- prometheus.MustNewConstMetric(problemMetric, prometheus.GaugeValue, problem, t.Topic, string(t.State))
	}
}
