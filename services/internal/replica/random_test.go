package replica

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "run this one seed of the random test")
	seedsFlag = flag.Uint64("seeds", 120, "how many seeds the random test runs")
)

// sender is one idempotent producer session that retries until it is answered.
type sender struct {
	id    int64
	seq   int32
	value int
	open  []sent
}

type sent struct {
	node *node
	id   uint64
	what string
	raw  func() []byte
	seq  int32
}

type chaos struct {
	*world
	rnd     *rand.Rand
	senders []*sender
	acked   map[string]meta.Offset
	calm    bool // fewer crashes and elections, more goes to the bucket
	changes int  // of members
}

// Random runs of one, three and five members: loss, duplication, reordering, crashes
// that lose an unsynced suffix or tear a write between its records, elections at
// any moment, retries. Acknowledged is never lost, offsets have no gap, one value
// per offset, each sequence once, every mark in its place.
// Rows: C2, C3, E17, E20, E22, E24, T12, T13, W12
func TestRandom(t *testing.T) {
	from, to := uint64(1), *seedsFlag
	if *seedFlag != 0 {
		from, to = *seedFlag, *seedFlag
	}
	var commits int
	for seed := from; seed <= to; seed++ {
		for _, members := range []int{1, 3, 5} {
			var w *world
			if why := caught(func() { w = randomRun(t, seed, members, Twins{}) }); why != "" {
				t.Fatalf("%d members, -seed %d: %s", members, seed, why)
			}
			commits += len(w.truth)
		}
		if why := caught(func() { phases(t, seed, 3, Twins{}) }); why != "" {
			t.Fatalf("in phases, -seed %d: %s", seed, why)
		}
	}
	if len := int(to - from + 1); commits < 20*len {
		t.Fatalf("only %d entries were committed in %d runs: the model is stuck", commits, 3*len)
	}
	t.Logf("seeds %d to %d: %d entries committed", from, to, commits)
}

// The random runs are worth something only if they find a broken rule. Those that
// only a directed sequence breaks have their script elsewhere.
// Rows: E2, E18, E19, E22, E24, E28, E31, W11
func TestRandomCatchesTwins(t *testing.T) {
	for name, off := range map[string]Twins{
		"CountUnsynced":   {CountUnsynced: true},
		"CountUnadopted":  {CountUnadopted: true},
		"DuplicateAtOnce": {DuplicateAtOnce: true},
		"BestByLSN":       {BestByLSN: true},
		"MajorityShort":   {MajorityShort: true},
		"FoldOverlay":     {FoldOverlay: true},
		"CountStrangers":  {CountStrangers: true},
		"TruncateAdopted": {TruncateAdopted: true},
		"ReplacePair":     {ReplacePair: true},
		"StateOfNow":      {StateOfNow: true},
		"ResumeEpoch":     {ResumeEpoch: true},
	} {
		t.Run(name, func(t *testing.T) {
			run := func(seed uint64, twins Twins) string {
				why := caught(func() { randomRun(t, seed, 3, twins) })
				if why == "" {
					why = caught(func() { phases(t, seed, 3, twins) })
				}
				return why
			}
			for _, seed := range seedsFor(name, 600) {
				why := run(seed, off)
				if why == "" {
					continue
				}
				if real := run(seed, Twins{}); real != "" {
					t.Fatalf("seed %d breaks the real thing: %s", seed, real)
				}
				t.Logf("caught by seed %d: %s", seed, why)
				return
			}
			t.Fatal("not caught in 600 runs")
		})
	}
}

func randomRun(t testing.TB, seed uint64, members int, twins Twins) *world {
	c := &chaos{world: newWorld(t, members, twins), rnd: rand.New(rand.NewPCG(seed, uint64(members))), acked: map[string]meta.Offset{}}
	for i := range 2 {
		c.senders = append(c.senders, &sender{id: int64(i + 1)})
	}
	for range 700 {
		c.act()
	}
	c.heal()
	return c.world
}

// phases is another kind of run: an election within a random part of the members,
// broken off at a random point, then the next. It digs deeper into what successive
// leaders leave behind than single random steps do.
func phases(t testing.TB, seed uint64, members int, twins Twins) int {
	c := &chaos{world: newWorld(t, members, twins), rnd: rand.New(rand.NewPCG(seed, 99)), acked: map[string]meta.Offset{}}
	c.senders = []*sender{{id: 1}}
	for range 14 {
		l := c.rnd.IntN(members)
		part := []int{l}
		for i := range members {
			if i != l && c.rnd.IntN(2) == 0 {
				part = append(part, i)
			}
		}
		c.grant(l, part...)
		c.some(part, 60)
		if c.nodes[l].r.role == Leading {
			c.send(c.senders[0])
		}
		c.some(part, 30)
		c.collect()
		if c.rnd.IntN(2) == 0 {
			c.net = nil
		}
		if c.rnd.IntN(3) == 0 {
			c.nodes[c.rnd.IntN(members)].crash(c.rnd.IntN(3))
		}
		if c.rnd.IntN(4) == 0 {
			c.tick()
		}
	}
	c.heal()
	return len(c.truth)
}

// some delivers and syncs within a part of the members, up to a random number of steps.
func (c *chaos) some(part []int, most int) {
	for range c.rnd.IntN(most) {
		if c.rnd.IntN(3) == 0 {
			c.nodes[part[c.rnd.IntN(len(part))]].sync(1 + c.rnd.IntN(2))
			continue
		}
		if len(c.net) == 0 {
			continue
		}
		i := c.rnd.IntN(len(c.net))
		m := c.net[i]
		if !slices.Contains(part, c.index(m.From)) || !slices.Contains(part, c.index(m.To)) {
			continue
		}
		c.net = slices.Delete(c.net, i, i+1)
		c.deliver(m)
	}
}

func (c *chaos) act() {
	n := c.nodes[c.rnd.IntN(len(c.nodes))]
	p := c.rnd.IntN(100)
	if c.calm && p >= 87 && p < 92 && c.rnd.IntN(5) > 0 {
		p = 93
	}
	switch {
	case p < 45 && len(c.net) > 0:
		i := c.rnd.IntN(len(c.net))
		m := c.net[i]
		if c.rnd.IntN(8) != 0 {
			c.net = slices.Delete(c.net, i, i+1)
		}
		if c.rnd.IntN(12) != 0 {
			c.deliver(m)
		}
	case p < 65:
		n.sync(1 + c.rnd.IntN(3))
	case p < 82:
		c.send(c.senders[c.rnd.IntN(len(c.senders))])
	case p < 87:
		c.now += 1000
		for range 1 + c.rnd.IntN(3) {
			n.step(Tick{Now: c.now})
		}
	case p < 89:
		n.rotten = c.rnd.IntN(3) == 0 && len(c.members) > 2 && len(c.open) == 0 && c.whole()
		n.crash(c.rnd.IntN(3))
	case p < 92 && slices.Contains(c.members, n.cfg.Self):
		tell := []int{n.id}
		for i := range c.nodes {
			if c.rnd.IntN(3) == 0 {
				tell = append(tell, i)
			}
		}
		c.grant(n.id, tell...)
	case p < 93:
		n.save()
	case p < 95:
		c.archive(n)
	case p < 97 && c.row != nil:
		again := *c.row
		n.step(&again)
	default:
		c.collect()
	}
	if len(c.net) > 60 {
		c.net = slices.Delete(c.net, 0, 20)
	}
}

// whole reports whether every copy counts, durably: then one may rot.
func (c *chaos) whole() bool {
	for _, n := range c.nodes {
		if n.r.d.stranger || n.synced < len(n.writes) {
			return false
		}
	}
	return true
}

// send lets a producer send something new, or retry, to whoever thinks it leads.
func (c *chaos) send(s *sender) {
	var leaders []*node
	for _, n := range c.nodes {
		if n.r.role == Leading {
			leaders = append(leaders, n)
		}
	}
	if len(leaders) == 0 {
		return
	}
	n := leaders[c.rnd.IntN(len(leaders))]
	if len(s.open) > 0 && c.rnd.IntN(2) == 0 {
		o := &s.open[c.rnd.IntN(len(s.open))]
		o.node, o.id = n, n.append(o.raw())
		return
	}
	if len(s.open) >= 3 {
		return
	}
	s.value++
	what, seq := fmt.Sprintf("%d/%d", s.id, s.value), s.seq
	o := sent{what: what, seq: seq, node: n, raw: func() []byte { return idem(s.id, 0, seq, what, what+"'") }}
	s.seq += 2
	o.id = n.append(o.raw())
	s.open = append(s.open, o)
}

// archive lets a node that leads seal, or confirm what it sealed, or trim.
func (c *chaos) archive(n *node) {
	if n.r.role != Leading {
		return
	}
	switch marks := n.r.Marks(); {
	case len(marks) > 0 && c.rnd.IntN(2) == 0:
		n.propose(Propose{Kind: ProposeConfirm, LSN: marks[0].LSN})
	case c.rnd.IntN(3) == 0:
		n.propose(Propose{Kind: ProposeTrim, Start: n.r.d.state.next / 2})
	default:
		if s, ok := n.r.Seal(); ok {
			n.propose(Propose{Kind: ProposeMark, Bytes: markOf(s)})
		}
	}
}

// collect takes answers. What failed stays open and is sent again.
func (c *chaos) collect() {
	for _, s := range c.senders {
		s.open = slices.DeleteFunc(s.open, func(o sent) bool {
			a, ok := o.node.answers[o.id]
			if !ok || a.Err != nil {
				return false
			}
			must(!a.OffsetUnknown, "%s: offset unknown", o.what)
			c.acked[o.what] = a.First
			return true
		})
	}
}

// heal brings everything back, resends what is open in order, and checks.
func (c *chaos) heal() {
	for i := range c.nodes {
		c.nodes[i].crash(0)
	}
	first := c.rnd.IntN(len(c.nodes))
	for c.nodes[first].r.d.stranger || !slices.Contains(c.members, c.nodes[first].cfg.Self) { // a candidate that can't lead names who should
		first = (first + 1) % len(c.nodes)
	}
	c.grant(first)
	leader := c.nodes[c.index(c.row.Leader)]
	for range 8 {
		c.run()
		c.tick()
	}
	must(leader.r.Status().Serving, "node %d does not serve after all is healed: %+v", leader.id, leader.r.Status())
	for range 4 {
		for _, s := range c.senders {
			for i := range s.open {
				s.open[i].node, s.open[i].id = leader, leader.append(s.open[i].raw())
			}
		}
		c.run()
		c.collect()
	}
	for _, s := range c.senders {
		must(len(s.open) == 0, "producer %d can't finish: %+v", s.id, leader.answers[func() uint64 {
			if len(s.open) > 0 {
				return s.open[0].id
			}
			return 0
		}()])
	}
	c.tick()
	c.run()
	c.check(leader)
}

// marks checks that every mark that applied goes on where the one before ended,
// ends at or below what was committed, and carries the fold to its end.
func (c *chaos) marks(leader *node) {
	f, err := NewRefold(nil, leader.r.Expiry())
	must(err == nil, "%v", err)
	states := [][]byte{f.State().Encode()}
	end, parent := meta.LSN(1), meta.LSN(0)
	log := leader.whole()
	for i := range log {
		e := &log[i]
		must(f.Apply(e) == nil, "LSN %d does not fold", e.LSN)
		states = append(states, f.State().Encode())
		if e.Kind != entry.Mark || f.State().mark != e.LSN {
			continue
		}
		m, err := entry.DecodeMark(e.Payload)
		must(err == nil, "LSN %d: %v", e.LSN, err)
		must(m.Start == end && m.Parent == parent, "mark LSN %d starts at %d after %d: want %d after %d", e.LSN, m.Start, m.Parent, end, parent)
		must(bytes.Equal(m.State, states[m.End-1]), "mark LSN %d does not carry the fold to LSN %d", e.LSN, m.End-1)
		end, parent = m.End, e.LSN
	}
}

func (c *chaos) check(leader *node) {
	c.marks(leader)
	var members []int
	for _, m := range c.members {
		members = append(members, c.index(m))
	}
	if why := caught(func() { c.same(members...) }); why != "" {
		for _, n := range c.nodes {
			why += fmt.Sprintf("\nnode %d: %+v alarms %v", n.id, n.r.Status(), n.alarms)
		}
		must(false, "%s", why)
	}
	where := map[string]meta.Offset{}
	var next meta.Offset
	log := leader.whole()
	for i := range log {
		e := &log[i]
		must(e.LSN == meta.LSN(i+1) && e.Offset == next, "LSN %d offset %d: want LSN %d offset %d", e.LSN, e.Offset, i+1, next)
		if e.Kind != entry.Batch {
			continue
		}
		for r, err := range codec.Records(e.Payload) {
			must(err == nil, "LSN %d: %v", e.LSN, err)
			v := string(r.Value)
			_, twice := where[v]
			must(!twice, "%s is stored twice", v)
			where[v] = next
			next++
		}
	}
	for what, at := range c.acked {
		got, ok := where[what]
		must(ok && got == at, "%s was acknowledged at offset %d, it is at %d (%v)", what, at, got, ok)
	}
}
