package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
)

const (
	// patience bounds each wait for progress after the faults have stopped. Transactions, syncs
	// and uploads that began before may take up to 800 ms each, and some messages are still lost.
	patience = 4 * second
	// calm is how long clients go on writing to the whole cluster before they stop.
	calm = 500 * ms
)

// heal stops all faults and checks that the shard makes progress, first with some hosts
// down and then with all of them.
func (w *world) heal() {
	w.healed, w.away = true, false
	w.note("healed")
	w.net.heal()
	var down []*host
	for _, h := range w.hosts {
		h.full, h.skew, h.ambushed = false, 0, false
		switch {
		case len(down) < len(w.hosts)/2 && w.staysDown(h):
			h.crash(false)
			h.life++ // cancels the restart
			down = append(down, h)
			w.note("%s stays down", h.broker)
		case !h.up && !h.starting:
			h.start()
		}
	}
	(&mover{w: w, pause: 40 * ms}).often()
	w.serves(len(w.hosts) - len(down))
	for _, h := range down {
		h.start()
	}
	w.serves(len(w.hosts))
	w.until(w.now + calm)
	w.converge()
}

// staysDown chooses the hosts that the others must do without. It prefers those that the
// others are likely to be waiting for.
func (w *world) staysDown(h *host) bool {
	if !h.up || h.broker == w.cat.row.leader.Broker {
		return w.one(2)
	}
	return w.one(4)
}

// await runs until pending returns "". It is a violation if that takes longer than patience.
func (w *world) await(pending func() string) {
	for end := w.now + patience; ; w.until(w.now + 10*ms) {
		why := pending()
		if why == "" {
			return
		}
		if w.now >= end {
			w.violation("no progress for %d s after the faults stopped: %s: %s", patience/second, why, w.state())
		}
	}
}

// serves waits until new batches are committed and acknowledged, unless the running hosts
// turn out to have no healthy majority.
func (w *world) serves(running int) {
	before := w.report
	w.await(func() string {
		up := 0
		for _, h := range w.hosts {
			if h.up {
				up++
			}
		}
		switch {
		case up < running:
			return "a host does not start"
		case running < len(w.hosts) && !w.healthyMajority(running):
			return ""
		case w.leader() == nil || w.report.Commits < before.Commits+5 || w.report.Acked < before.Acked+5:
			return "a healthy majority does not serve"
		}
		return ""
	})
}

// healthyMajority reports whether the running hosts can serve the shard.
func (w *world) healthyMajority(running int) bool {
	members := w.cat.row.members
	if members == nil {
		return running >= w.cat.size
	}
	healthy := 0
	for _, m := range members {
		if h := w.host(m.Broker); h.up && h.self() == m && (h.copy == nil || !h.copy.r.Durable().Stranger()) {
			healthy++
		}
	}
	return healthy > len(members)/2
}

// leader returns the replica that serves the row's epoch, or nil.
func (w *world) leader() *held {
	r := &w.cat.row
	for _, h := range w.hosts {
		if c := h.copy; h.up && c != nil && c.shard == r.shard() && c.status.Serving && c.status.Epoch == r.epoch {
			return c
		}
	}
	return nil
}

// converge stops the clients and waits until all their batches are answered and all members
// agree. A single look at a fixed time could meet a retry that is still in flight.
func (w *world) converge() {
	for _, c := range w.clients {
		c.stop = true
	}
	w.await(w.divergence)
}

// divergence says why the cluster is not at rest, or "" if it is.
func (w *world) divergence() string {
	if i := slices.IndexFunc(w.clients, func(c *client) bool { return len(c.open) > 0 }); i >= 0 {
		return w.clients[i].open[0].name + " is not acknowledged"
	}
	leader := w.leader()
	if leader == nil {
		return "no replica serves"
	}
	if committed := meta.LSN(len(leader.truth.log)); leader.last() != committed {
		return fmt.Sprintf("%d entries are committed, the leader has %d", committed, leader.last())
	}
	for _, m := range w.cat.row.members {
		h := w.host(m.Broker)
		if c := h.copy; h.self() != m || c == nil || c.last() != leader.last() || c.r.Durable().Commit() != leader.last() || c.r.Durable().Stranger() {
			return string(h.broker) + " differs from the leader"
		}
	}
	return ""
}

// state describes every replica, for a violation.
func (w *world) state() string {
	var b strings.Builder
	for _, h := range w.hosts {
		if h.copy != nil {
			st := h.copy.r.Status()
			fmt.Fprintf(&b, "\n%s: %s", h.broker, describe(&st))
		}
	}
	fmt.Fprintf(&b, "\nleader %v of members %v", w.cat.row.leader, w.cat.row.members)
	return b.String()
}
