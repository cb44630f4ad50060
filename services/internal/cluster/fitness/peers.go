package fitness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// reconnectTime is how long the connections for replication may take to follow the first probe that succeeds again.
const reconnectTime = 3 * time.Second

// peer is one start of another broker. One that has lost its registration is probed for as long as it
// answers, so that the status can name its fault. Monitor.mu guards the fields that change.
type peer struct {
	row     catalog.BrokerRow
	meter   *Meter
	probing atomic.Bool

	answered     time.Time
	returned     time.Time // The first answer after its last failure.
	report       *Report   // Of the last answer, if that had one.
	disconnected time.Time // Since when replication has had no connection, or zero.
	warned       bool
}

func (p *peer) answers() bool { return time.Since(p.answered) <= freshFor }

// inOutage reports whether the peer does not answer, or has only just begun to answer again.
func (p *peer) inOutage() bool {
	return p.meter.condition().Failing > 0 || time.Since(p.returned) < reconnectTime
}

func (p *peer) freshReport() *Report {
	if !p.answers() {
		return nil
	}
	return p.report
}

// probePeers brings the list of peers up to date, and starts a probe of each.
func (r *running) probePeers(ctx context.Context) {
	rows := r.Registered()
	connected := make(map[meta.BrokerID]bool, len(rows))
	for _, row := range rows {
		connected[row.ID] = r.Connected(row.ID)
	}
	// Brokers close their connections to one that is not registered, which is no fault of the network.
	_, selfRegistered := connected[r.Self]
	expectsConnections := selfRegistered && r.meters[Catalog].condition().Failing == 0

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, row := range rows {
		if row.ID == r.Self {
			continue
		}
		if p := r.peers[row.ID]; p == nil || p.row.Boot != row.Boot {
			r.peers[row.ID] = &peer{row: row, meter: newMeter(Network)}
		}
	}
	for id, p := range r.peers {
		open, registered := connected[id]
		if !registered && !p.answers() {
			delete(r.peers, id)
			continue
		}
		if open || !registered || !expectsConnections {
			p.disconnected = time.Time{}
		} else if p.disconnected.IsZero() {
			p.disconnected = time.Now()
		}
		r.start(&p.probing, func() { r.probePeer(ctx, p) })
	}
}

func (r *running) probePeer(ctx context.Context, p *peer) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	p.meter.beginProbe()
	answer, err := r.Probe(ctx, p.row)
	if errors.Is(err, ErrNotProbed) {
		p.meter.cancelProbe()
		return
	}
	if answer.Report != nil && answer.Report.Boot != p.row.Boot {
		err = fmt.Errorf("another process answers at its address, as broker %s", answer.Report.Broker)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		p.meter.record(time.Since(began), err)
		if !p.warned && p.meter.condition().fails() {
			p.warned = true
			r.logger.Warn("a registered broker does not answer on its advertised address; check that address and any proxy in front of it",
				"peer", p.row.ID, "addresses", p.row.Addresses, "error", err)
		}
		return
	}
	if p.meter.condition().Failing > 0 {
		p.returned = time.Now()
	}
	p.meter.record(answer.RoundTrip, nil)
	p.answered = time.Now()
	p.report = answer.Report
	if p.warned {
		p.warned = false
		r.logger.Info("a broker answers on its advertised address again", "peer", p.row.ID)
	}
}

// links returns the conditions of this broker's links.
func (r *running) links() map[meta.BrokerID]Link {
	r.mu.Lock()
	links := make(map[meta.BrokerID]Link, len(r.peers))
	for id, p := range r.peers {
		l := Link{Condition: p.meter.condition()}
		if !p.disconnected.IsZero() {
			l.Disconnected = time.Since(p.disconnected)
		}
		links[id] = l
	}
	r.mu.Unlock()
	for id, l := range links {
		l.Connected = r.Connected(id) // It must be current, or a dead leader would keep its shards for longer.
		links[id] = l
	}
	return links
}

// unregisteredReports returns what the peers without a registration have measured themselves.
func (r *running) unregisteredReports() (reports []Report) {
	rows := r.Registered()
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, p := range r.peers {
		registered := slices.ContainsFunc(rows, func(row catalog.BrokerRow) bool { return row.ID == id })
		if report := p.freshReport(); report != nil && !registered {
			reports = append(reports, Report{Broker: id, Boot: report.Boot, Parts: report.Parts, Links: report.Links, Scheduling: report.Scheduling})
		}
	}
	return reports
}

// HasQuorum reports whether enough other members say that they are connected to a shard's leader for
// it to commit. A broker that cannot reach such a leader must not depose it.
func (m *Monitor) HasQuorum(leader meta.BrokerID, members []meta.Member) bool {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	followers := 0
	for _, member := range members {
		p := m.peers[member.Broker]
		if p == nil || p.row.Storage != member.Storage {
			continue
		}
		if report := p.freshReport(); report != nil && report.Links[leader].Connected {
			followers++
		}
	}
	return followers > 0 && followers+1 > len(members)/2
}

// HearsNone reports whether all other brokers judge fitness, and none of them answers. They demote this
// broker if they reach each other. Otherwise none of them could lead in its place. It stays true
// for a moment after the outage, while the connections come back in any order.
func (m *Monitor) HearsNone() bool {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.report == nil || !p.inOutage() {
			return false
		}
	}
	return len(m.peers) > 0
}

// Substitutes lists the brokers that can serve requests in place of this one: they are not impaired,
// answer probes, and reach the catalog.
func (m *Monitor) Substitutes() (list []catalog.BrokerRow) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		p := m.peers[id]
		if m.Of(p.row).Impaired() || p.meter.condition().Working == 0 {
			continue
		}
		if p.report == nil || p.report.Parts[Catalog].Failing == 0 {
			list = append(list, p.row)
		}
	}
	return list
}
