package peer

import (
	"context"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
)

// Memory connects the brokers of one process, for tests. Messages go one after the
// other, in order, and share memory. The zero value is ready.
type Memory struct {
	mu    sync.Mutex
	nodes map[meta.BrokerID]*memoryNode
	cut   map[[2]meta.BrokerID]bool // from one to the other
	held  map[[2]meta.BrokerID]*held
}

// held is what one boot of a broker sends another while that is held up.
type held struct {
	boot  meta.BootNonce
	queue []posted
}

type memoryNode struct {
	network *Memory
	self    Identity
	handler Handler
	queue   []posted
	wake    chan struct{}
}

type posted struct {
	from Identity
	m    Message // no body: a connection
}

// Join adds a broker, or puts another boot in the place of one, and tells all of each
// other. It leaves when the group ends.
func (n *Memory) Join(self Identity, h Handler, g *run.Group) Transport {
	node := &memoryNode{network: n, self: self, handler: h, wake: make(chan struct{}, 1)}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nodes == nil {
		n.nodes, n.cut, n.held = map[meta.BrokerID]*memoryNode{}, map[[2]meta.BrokerID]bool{}, map[[2]meta.BrokerID]*held{}
	}
	delete(n.nodes, self.Member.Broker)
	for id, other := range n.nodes {
		if !n.cut[[2]meta.BrokerID{id, self.Member.Broker}] && !n.cut[[2]meta.BrokerID{self.Member.Broker, id}] {
			other.post(posted{from: self})
			node.post(posted{from: other.self})
		}
	}
	n.nodes[self.Member.Broker] = node
	g.Go("peers", node.run)
	return node
}

// Cut takes what one broker sends another away, until Heal.
func (n *Memory) Cut(from, to meta.BrokerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]meta.BrokerID{from, to}] = true
}

// Heal connects two brokers again.
func (n *Memory) Heal(a, b meta.BrokerID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.cut, [2]meta.BrokerID{a, b})
	delete(n.cut, [2]meta.BrokerID{b, a})
	if x, y := n.nodes[a], n.nodes[b]; x != nil && y != nil {
		x.post(posted{from: y.self})
		y.post(posted{from: x.self})
	}
}

// Hold holds up what one broker sends another, until release. Then it arrives, in order,
// after all that came meanwhile, as over a connection that is torn down late: the sender
// may have another boot by now, whose messages are not held.
func (n *Memory) Hold(from, to meta.BrokerID) (release func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	way, h := [2]meta.BrokerID{from, to}, &held{}
	if node := n.nodes[from]; node != nil {
		h.boot = node.self.Boot
	}
	n.held[way] = h
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.held[way] != h {
			return
		}
		delete(n.held, way)
		if node := n.nodes[to]; node != nil {
			for _, p := range h.queue {
				node.post(p)
			}
		}
	}
}

// Send is [Transport.Send].
func (m *memoryNode) Send(to meta.BrokerID, message Message) {
	n := m.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.held[[2]meta.BrokerID{m.self.Member.Broker, to}]; h != nil && h.boot == m.self.Boot {
		h.queue = append(h.queue, posted{m.self, message})
		return
	}
	if other := n.nodes[to]; other != nil && n.nodes[m.self.Member.Broker] == m && !n.cut[[2]meta.BrokerID{m.self.Member.Broker, to}] {
		other.post(posted{m.self, message})
	}
}

// Reaches reports whether a broker is there and can be heard from.
func (m *memoryNode) Reaches(id meta.BrokerID) bool {
	n := m.network
	n.mu.Lock()
	defer n.mu.Unlock()
	self := m.self.Member.Broker
	return n.nodes[id] != nil && !n.cut[[2]meta.BrokerID{self, id}] && !n.cut[[2]meta.BrokerID{id, self}]
}

// post queues what comes. The network's mutex is held.
func (m *memoryNode) post(p posted) {
	m.queue = append(m.queue, p)
	poke(m.wake)
}

func (m *memoryNode) run(ctx context.Context) error {
	defer func() {
		m.network.mu.Lock()
		defer m.network.mu.Unlock()
		if id := m.self.Member.Broker; m.network.nodes[id] == m {
			delete(m.network.nodes, id)
		}
	}()
	for {
		m.network.mu.Lock()
		list := m.queue
		m.queue = nil
		m.network.mu.Unlock()
		for _, p := range list {
			if p.m.Body == nil {
				m.handler.Connected(p.from)
				continue
			}
			m.handler.Receive(p.from, p.m)
		}
		if len(list) > 0 {
			continue
		}
		select {
		case <-m.wake:
		case <-ctx.Done():
			return nil
		}
	}
}
