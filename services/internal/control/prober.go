package control

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	probeEvery   = time.Second
	probeTimeout = 2 * time.Second
	// probeStreak is how many probes in a row must disagree with a verdict to change it.
	probeStreak = 3
)

// ErrNotProbed is the error of a probe that failed for a local reason, such as the limit on
// open files. It says nothing about the other broker.
var ErrNotProbed = errors.New("the probe was not sent")

// Probe makes one call to a broker's advertised address, as a new client would.
type Probe func(ctx context.Context, broker catalog.BrokerRow) error

// Prober finds brokers that are registered but whose port does not answer. A lease proves only
// that a process reaches the catalog, not that clients reach the process.
//
// Its verdict is local and only steers choices, so a wrong one costs an election at most. A
// nil Prober finds every broker responsive. It is safe for concurrent use.
type Prober struct {
	self   meta.BrokerID
	probe  Probe
	logger *slog.Logger

	brokers map[meta.BrokerID]probed // used by Run alone

	mu           sync.Mutex
	unresponsive map[meta.BrokerID]bool
	verdict      context.Context // ends when unresponsive changes
	revise       context.CancelFunc
}

// probed is the history of one boot of a broker.
type probed struct {
	boot     meta.BootNonce
	answered bool // at least once
	failing  bool
	streak   int // probes in a row that disagree with failing
}

// NewProber returns the prober of the broker self. It finds nothing until it is run.
func NewProber(self meta.BrokerID, probe Probe, logger *slog.Logger) *Prober {
	p := &Prober{self: self, probe: probe, logger: logger}
	p.verdict, p.revise = context.WithCancel(context.Background())
	return p
}

// Run probes the registered brokers, this one included, until ctx ends.
func (p *Prober) Run(ctx context.Context, registered func() []catalog.BrokerRow) {
	for pause(ctx, probeEvery); ctx.Err() == nil; pause(ctx, probeEvery) {
		rows := registered()
		if len(rows) < 2 {
			rows = nil // there is no choice to steer
		}
		errs := make([]error, len(rows))
		probing, cancel := context.WithTimeout(ctx, probeTimeout)
		var all sync.WaitGroup
		for i, row := range rows {
			all.Go(func() { errs[i] = p.probe(probing, row) })
		}
		all.Wait()
		cancel()
		if ctx.Err() == nil {
			p.record(rows, errs)
		}
	}
}

// record takes the results of one round of probes.
func (p *Prober) record(rows []catalog.BrokerRow, errs []error) {
	brokers, failing := make(map[meta.BrokerID]probed, len(rows)), map[meta.BrokerID]bool{}
	for i, row := range rows {
		b, err := p.brokers[row.ID], errs[i]
		if b.boot != row.Boot {
			b = probed{boot: row.Boot}
		}
		b.answered = b.answered || err == nil
		switch {
		case errors.Is(err, ErrNotProbed):
		case row.ID == p.self && !b.answered: // behind NAT, a broker may never reach its own address
		case b.failing == (err != nil):
			b.streak = 0
		case b.streak+1 < probeStreak:
			b.streak++
		case err != nil:
			b.failing, b.streak = true, 0
			p.logger.Warn("a registered broker does not answer on its advertised address; check that address and any proxy in front of it", "peer", row.ID, "addresses", row.Addresses, "error", err)
		default:
			b.failing, b.streak = false, 0
			p.logger.Info("a broker answers on its advertised address again", "peer", row.ID)
		}
		if brokers[row.ID] = b; b.failing {
			failing[row.ID] = true
		}
	}
	p.brokers = brokers
	if len(failing) > len(rows)/2 {
		clear(failing) // it is more likely that this broker is cut off than all of those
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !maps.Equal(failing, p.unresponsive) {
		p.unresponsive = failing
		p.revise()
		p.verdict, p.revise = context.WithCancel(context.Background())
	}
}

// Unresponsive reports whether a broker's port has stopped answering.
func (p *Prober) Unresponsive(id meta.BrokerID) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unresponsive[id]
}

// current returns a context that ends when the set of unresponsive brokers changes.
func (p *Prober) current() context.Context {
	if p == nil {
		return context.Background()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.verdict
}

// Place is [Place], but takes an unresponsive broker only where there are too few others.
func (p *Prober) Place(id meta.ShardID, brokers []catalog.BrokerRow, copies int) []meta.Member {
	brokers = slices.Clone(brokers)
	for i := range brokers {
		brokers[i].Draining = brokers[i].Draining || p.Unresponsive(brokers[i].ID)
	}
	return Place(id, brokers, copies)
}

// Successor is [Successor] among the brokers that are not unresponsive.
func (p *Prober) Successor(row catalog.ShardRow, brokers []catalog.BrokerRow, not meta.BrokerID) (catalog.BrokerRow, bool) {
	return Successor(row, slices.DeleteFunc(slices.Clone(brokers), func(b catalog.BrokerRow) bool { return p.Unresponsive(b.ID) }), not)
}
