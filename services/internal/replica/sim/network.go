package sim

import (
	"slices"

	"github.com/varve-io/varve/services/internal/replica"
)

// network carries messages between hosts: late, out of order, twice, or not at
// all. Each direction of a pair may be cut alone.
type network struct {
	w    *world
	sent uint64
	cut  [][]bool
	loss int // of 1000
}

func newNetwork(w *world, hosts int) network {
	n := network{w: w, loss: []int{0, 10, 50, 200}[w.rnd.IntN(4)]}
	for range hosts {
		n.cut = append(n.cut, make([]bool, hosts))
	}
	return n
}

// partition cuts one direction between some hosts and the others, or both. Often it is
// the leader that is alone: what it still appends must give way later.
func (n *network) partition() {
	w := n.w
	side := w.rnd.IntN(1 << len(w.hosts))
	if r := &w.cat.row; r.members != nil && w.one(2) {
		side = 1 << w.host(r.leader.Broker).id
	}
	both := w.one(2)
	w.note("partition %b, both ways %v", side, both)
	for i := range n.cut {
		for j := range n.cut {
			if a, b := side>>i&1, side>>j&1; a != b && (both || a == 1) {
				n.cut[i][j] = true
			}
		}
	}
	if w.now < lull {
		w.after(w.between(20*ms, 800*ms), n.heal)
	}
}

func (n *network) heal() {
	for i := range n.cut {
		clear(n.cut[i])
	}
	if n.w.healed {
		n.loss = min(n.loss, 50) // what is lost is sent again
	}
}

func (n *network) send(from *host, m *replica.Message) {
	to := n.w.host(m.To.Broker)
	n.carry(from, to, func(uint64) { to.receive(m) })
}

// carry lets something happen at another host, which is told how many were sent before.
func (n *network) carry(from, to *host, do func(sent uint64)) {
	w, me, boot, start := n.w, from.self(), from.boot, uint64(from.life)
	n.sent++
	sent := n.sent
	for copies := 1; copies > 0; copies-- {
		if n.cut[from.id][to.id] || w.rnd.IntN(1000) < n.loss {
			continue
		}
		if !w.healed && w.one(20) {
			copies++
		}
		delay := w.between(ms/10, 3*ms)
		if !w.healed && w.one(40) {
			delay = w.between(10*ms, 500*ms) // long enough to arrive in another epoch, or boot
		}
		w.after(delay, func() {
			if start > to.heard[from.id] || w.one(100) { // over a new connection
				to.connected(from, me, boot, start)
			}
			do(sent)
			to.latest[from.id] = max(to.latest[from.id], sent)
		})
	}
}

// attach reads the entries that a message names: a run from its start, or the one
// mark that carries a base. What has left the log can't be read: the core asks again.
func (c *held) attach(w *world, m *replica.Message) bool {
	if !m.Kind.Carries() {
		return true
	}
	if m.First < max(c.base+1, c.floor, c.r.Durable().View().Droppable) || m.First > c.last() {
		return false
	}
	all := c.log[m.First-c.base-1 : min(m.Last, c.last())-c.base]
	if w.one(3) {
		all = all[:1+w.rnd.IntN(len(all))]
	}
	m.Entries = slices.Clip(all) // a log is copied when it is truncated, so these never change
	return true
}
