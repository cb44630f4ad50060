package sim

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// controller grants epochs. What it knows of the row may be long past.
type controller struct {
	w       *world
	read    row
	waiting int // looks at a row whose leader does not serve
}

func (c *controller) act() {
	w := c.w
	if c.read.revision != w.cat.row.revision && (w.healed || !w.one(4)) {
		c.read, c.waiting = w.cat.row, 0
	}
	if c.read.incarnation != 0 {
		if leader, ok := c.choose(); ok {
			c.grant(leader)
		}
	}
	w.after(w.between(30*ms, 90*ms), c.act)
}

// choose says who should lead next, if the one of now does not.
func (c *controller) choose() (registration, bool) {
	w, r := c.w, &c.read
	able := make([]registration, 0, 8)
	for _, b := range w.cat.brokers {
		if b.host.up && b.host.boot == b.boot && (r.members == nil || slices.Contains(r.members, b.member)) {
			able = append(able, b)
		}
	}
	if len(able) == 0 || r.members == nil && len(able) < w.cat.size {
		return registration{}, false
	}
	next := able[w.rnd.IntN(len(able))]
	if r.members == nil {
		return next, w.healed || r.epoch == 0 || w.one(3)
	}
	i := slices.IndexFunc(able, func(b registration) bool { return b.member == r.leader && b.boot == r.boot })
	if i < 0 {
		return next, true
	}
	h := able[i].host
	switch st := h.copy; {
	case w.healed && (st == nil || !st.r.Status().Closed):
		return replacement(able[i], able)
	case st == nil || !st.status.Serving || st.stuck():
		if c.waiting++; c.waiting < 6 {
			return next, !w.healed && w.one(10)
		}
		c.waiting = 0
		if st != nil {
			best := st.r.Status().Best
			if b := slices.IndexFunc(able, func(b registration) bool { return b.member == best }); b >= 0 {
				next = able[b]
			}
		}
		return next, true
	default:
		c.waiting = 0
		return next, !w.healed && w.one(15)
	}
}

// replacement chooses the next leader only in the cases in which a broker does: the leader
// cannot use its epoch, or it names a better replica. Once faults have stopped, electing
// others at random would hide a leader that never makes progress.
func replacement(leader registration, able []registration) (registration, bool) {
	c := leader.host.copy
	if c == nil {
		return leader, false
	}
	st := c.r.Status()
	if i := slices.IndexFunc(able, func(b registration) bool { return b.member == st.Best }); i >= 0 {
		return able[i], true
	}
	return leader, st.NeedsEpoch && st.Epoch == c.truth.w.cat.row.epoch
}

// stuck reports whether a leader does not get on, as far as one look tells.
func (c *held) stuck() bool {
	st := c.r.Status()
	return st.Closed || st.Commit < st.Last
}

// grant raises the epoch; members are those of the row, verbatim.
func (c *controller) grant(to registration) {
	next := c.read
	if next.members == nil {
		next.members = []meta.Member{to.member}
		for _, i := range c.w.rnd.Perm(len(c.w.cat.brokers)) {
			if b := c.w.cat.brokers[i]; b.host != to.host && b.host.up && b.host.boot == b.boot && len(next.members) < c.w.cat.size {
				next.members = append(next.members, b.member)
			}
		}
		slices.SortFunc(next.members, meta.Member.Compare)
	}
	next.epoch++
	next.leader, next.boot = to.member, to.boot
	c.w.cat.write(c.read, next)
}

// mover wants other members: another copy in the place of one that was lost, one
// more, one less, or one elsewhere.
type mover struct {
	w     *world
	read  row
	pause int64
	least int         // members that it leaves a shard
	gone  meta.Member // who left last: often wanted back at once
}

func (m *mover) often() {
	m.act()
	m.w.after(m.w.between(m.pause/4, m.pause), m.often)
}

func (m *mover) act() {
	w := m.w
	if w.healed || !w.one(5) {
		m.read = w.cat.row
	}
	if r := &m.read; r.members != nil {
		h := w.host(r.leader.Broker)
		if next := m.choose(r); next != nil && w.whole(next, nil) && h.up && h.copy != nil && h.copy.status.Role == replica.Leading {
			w.ask(h, replica.Propose{Kind: replica.ProposeMembers, Members: next}, nil)
		}
	}
}

func (m *mover) choose(r *row) []meta.Member {
	w, next := m.w, slices.Clone(r.members)
	for i, old := range next {
		now := w.host(old.Broker).registered()
		if now.Storage != old.Storage && (w.healed || w.one(2)) {
			next[i] = now
			return next
		}
	}
	i, b := w.rnd.IntN(len(next)), w.cat.brokers[w.rnd.IntN(len(w.cat.brokers))].member
	if m.gone.Broker != "" && w.one(2) {
		b = m.gone
	}
	switch {
	case w.healed:
		return nil
	case r.names(b.Broker):
		if next[i] == r.leader || len(next) <= m.least {
			return nil
		}
		m.gone = next[i]
		return slices.Delete(next, i, i+1)
	case next[i] != r.leader && w.one(2):
		m.gone, next[i] = next[i], b
		return next
	}
	return append(next, b)
}

// registered is what the catalog knows of the host.
func (h *host) registered() meta.Member {
	i := slices.IndexFunc(h.w.cat.brokers, func(r registration) bool { return r.host == h })
	return h.w.cat.brokers[i].member
}
