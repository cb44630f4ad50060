package control

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// Rebalancing is the work that the controller has left to even out the brokers. It is zero when
// there is none.
type Rebalancing struct {
	Replicas, Leaders int    // The moves that are planned and not yet made.
	Paused            string // Why the moves wait, or "" if they are being made.
}

// Progress publishes the state of rebalancing. It outlives the controllers of one broker, and is
// safe for concurrent use.
type Progress struct {
	replicas, leaders, failures prometheus.Counter

	mu  sync.Mutex
	now Rebalancing
}

// NewProgress returns an idle Progress and registers its metrics.
func NewProgress(metrics prometheus.Registerer) *Progress {
	moves := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_rebalance_moves_total", Help: "Replicas and leaders that this broker moved as the controller to even out the brokers.",
	}, []string{"kind"})
	p := &Progress{
		replicas: moves.WithLabelValues("replica"), leaders: moves.WithLabelValues("leader"),
		failures: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_rebalance_failures_total", Help: "Moves for rebalancing that failed."}),
	}
	pending := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_rebalance_pending_moves", Help: "Planned moves of replicas and leaders. It is 0 on every broker but the controller.",
	}, func() float64 {
		r := p.Current()
		return float64(r.Replicas + r.Leaders)
	})
	paused := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_rebalance_paused", Help: "1 while planned moves wait for the cluster to be healthy and stable.",
	}, func() float64 {
		if p.Current().Paused != "" {
			return 1
		}
		return 0
	})
	metrics.MustRegister(moves, p.failures, pending, paused)
	return p
}

// Current returns the remaining work. It is zero unless this broker is the controller.
func (p *Progress) Current() Rebalancing {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now
}

func (p *Progress) set(pending []move, paused string) {
	var r Rebalancing
	for _, m := range pending {
		r.Paused = paused
		if m.leadership {
			r.Leaders++
		} else {
			r.Replicas++
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now = r
}

func (p *Progress) reset() { p.set(nil, "") }

func (p *Progress) moved(m move) {
	if m.leadership {
		p.leaders.Inc()
	} else {
		p.replicas.Inc()
	}
}
