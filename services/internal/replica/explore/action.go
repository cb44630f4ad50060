package explore

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
)

// verb is a kind of thing that may happen next.
type verb uint8

const (
	grant    verb = iota // the next epoch, to a node
	see                  // a node sees the oldest row that it did not see yet
	arrive               // a message
	propose              // a record, to a leader
	sync                 // a disk has written the first arg of what it was given
	restart              // a process ends and begins again
	powerCut             // a machine loses power, and with it the last arg writes
	rot                  // a process begins again and finds its log broken
	move                 // a leader is asked for the next set of members
	land                 // a transaction reaches the catalog, and the leader hears of it if arg is 1
	hear                 // a leader hears late what became of its transaction: arg is the result
	wait                 // a leader asks again and again, and gets no answer from who is gone
)

// action is one thing that happens.
type action struct {
	verb verb
	node int
	arg  int
}

// actions are all that may happen next.
func (s *state) actions(all []action) []action {
	for i, p := range s.net {
		if s.useful(p) {
			all = append(all, action{arrive, p.to, i})
		}
	}
	for i, n := range s.nodes {
		for k := 1; k <= n.pending; k++ {
			if k == n.pending || s.x.SlowDisks {
				all = append(all, action{sync, i, k})
			}
		}
		if n.role == replica.Leading && s.left.writes > 0 {
			all = append(all, action{propose, i, 0})
		}
		if s.left.restarts > 0 {
			all = append(all, action{restart, i, 0})
		}
		if s.left.rots > 0 && n.r.Durable().Last() > 0 {
			all = append(all, action{rot, i, 0})
		}
		if s.left.cuts > 0 {
			from, most := 1, n.pending
			if s.x.Periodic {
				from, most = 0, n.loose
			}
			for k := from; k <= most; k++ {
				all = append(all, action{powerCut, i, k})
			}
		}
	}
	for i := range s.nodes {
		if slices.ContainsFunc(s.rows, func(r notice) bool { return r.to == i }) {
			all = append(all, action{see, i, 0})
		}
	}
	for i, c := range s.open {
		if !c.over && c.Revision == s.row.Revision && s.row.Leader == s.nodes[c.by].self && s.row.Boot == c.boot {
			all = append(all, action{land, i, 0}, action{land, i, 1})
		}
		if n := s.nodes[c.by]; n.boot == c.boot && n.standing() {
			all = append(all, action{hear, i, int(replica.Unsettled)})
			switch {
			case c.over:
				all = append(all, action{hear, i, int(replica.Landed)})
			case c.Revision != s.row.Revision:
				all = append(all, action{hear, i, int(replica.Lost)})
			}
		}
	}
	for i, n := range s.nodes {
		if n.role == replica.Leading && s.left.changes < s.x.Changes && slices.ContainsFunc(s.row.Members, s.gone) {
			all = append(all, action{wait, i, 0})
		}
	}
	for _, m := range s.row.Members {
		// Nodes are alike at first: the first leader is the first of them.
		if i := index(m); s.left.elections > 0 && s.nodes[i].self == m && (s.row.Epoch > 0 || i == 0) {
			all = append(all, action{grant, i, 0})
		}
	}
	for i, n := range s.nodes {
		if n.role == replica.Leading && s.left.changes > 0 {
			for k := range s.sets(n) {
				all = append(all, action{move, i, k})
			}
		}
	}
	return all
}

// after is the state that an action leads to.
func (s *state) after(a action) *state {
	n := s.next()
	switch a.verb {
	case grant:
		n.left.elections--
		if n.row.Epoch == 0 && !s.x.Fresh {
			n.row.Epoch++ // Epoch 1 has a shorter election, which would leave out orders that later ones have.
		}
		n.row.Epoch++
		n.row.Revision++
		n.row.Leader, n.row.Boot = n.nodes[a.node].self, n.nodes[a.node].boot
		n.announce()
	case see:
		n.see(a.node)
	case arrive:
		n.deliver(n.net[a.arg])
	case propose:
		n.left.writes--
		id := s.x.Writes - n.left.writes
		n.step(a.node, s.x.record(uint64(id)))
	case sync:
		n.sync(a.node, a.arg)
	case restart:
		n.left.restarts--
		n.crash(a)
	case powerCut:
		n.left.cuts--
		n.crash(a)
	case rot:
		n.left.rots--
		n.crash(a)
	case move:
		n.left.changes--
		n.step(a.node, &replica.Propose{ID: uint64(100 + n.left.changes), Kind: replica.ProposeMembers, Members: n.sets(n.nodes[a.node])[a.arg], Now: now})
	case land:
		n.land(a.node, a.arg == 1)
	case hear:
		n.hear(&n.open[a.node], replica.Result(a.arg))
	case wait:
		for range n.x.Members + n.x.Spares {
			n.ask(n.nodes[a.node].promise())
			n.settle()
		}
	}
	n.settle()
	return n
}

// announce tells of a new row. Where members change, the new leader sees it late: it may be
// the leader of the epoch before, and ask for other members meanwhile. So does a node that is
// to forget its copy. Other leaders never do: they hear of it from the copies.
func (s *state) announce() {
	leader := index(s.row.Leader)
	if s.x.Fresh && s.row.Epoch == 1 {
		for i := range s.nodes {
			if i != leader {
				s.rows = append(s.rows, notice{i, s.row})
			}
		}
	}
	if s.x.Changes == 0 {
		s.assign(leader)
		return
	}
	for i, n := range s.nodes {
		switch {
		case i == leader, s.forgets(i, &s.row):
			s.rows = append(s.rows, notice{i, s.row})
		case !n.standing():
			s.assign(i)
		}
	}
}

// forgets reports whether a node drops its copy when it sees a row.
func (s *state) forgets(i int, row *replica.Assignment) bool {
	named := slices.ContainsFunc(row.Members, func(m meta.Member) bool { return index(m) == i })
	return !named && s.nodes[i].r.MayLeave(row.Epoch, row.Revision)
}

// see gives a node the oldest row that is on its way to it.
func (s *state) see(i int) {
	at := slices.IndexFunc(s.rows, func(r notice) bool { return r.to == i })
	row := s.rows[at].row
	s.rows = slices.Delete(slices.Clone(s.rows), at, at+1)
	if s.forgets(i, &row) {
		s.touch(i).forget(s.x.Twins)
	}
	row.Instance = row.Revision
	s.step(i, &row)
}

// gone reports whether a member is a copy that there is no more.
func (s *state) gone(m meta.Member) bool { return s.nodes[index(m)].self != m }

// hear tells a leader what became of its transaction, and the revision of the row if that
// is still of its epoch.
func (s *state) hear(c *change, result replica.Result) {
	o := replica.Outcome{ID: c.ID, Result: result}
	if s.row.Epoch == s.nodes[c.by].promise() {
		o.Revision = s.row.Revision
	}
	s.step(c.by, o)
}

// assign gives a node the row as it is.
func (s *state) assign(i int) {
	row := s.row
	row.Instance = row.Revision
	s.step(i, &row)
}

// crash ends a process and begins it again; it sees the row as it is now.
func (s *state) crash(a action) {
	n := s.touch(a.node)
	if err := n.restart(a.arg, a.verb, s.x); err != nil {
		violate("node %d can't replay its log: %v", a.node, err)
	}
	s.commit(n, int(n.r.Durable().Commit()))
	s.assign(a.node)
}

// record is the proposal of a record: another each time, or one that a producer sends
// again, for the first offset.
func (x *explorer) record(id uint64) *replica.Propose {
	p := &replica.Propose{ID: id, Kind: replica.ProposeBatch, Now: now}
	from := batch.Producer{ID: -1, Epoch: -1, Sequence: -1}
	if x.Resend {
		id, from, p.ExpectedOffset = 1, batch.Producer{ID: 1}, new(meta.Offset)
	}
	b, err := codec.Encode([]batch.Record{{Value: []byte{byte(id)}, Time: 1}}, batch.None, from)
	if err != nil {
		panic(err) // one byte always fits
	}
	p.Bytes = b
	return p
}

var codec batch.Codec

// sets are the sets of members that a leader may be asked for: another node in the place of
// one, or one that came back as another copy; where sizes change, also one more or one less.
func (s *state) sets(n *node) (all [][]meta.Member) {
	members := s.row.Members
	for _, other := range s.nodes {
		at := slices.IndexFunc(members, func(m meta.Member) bool { return index(m) == other.id })
		for i, m := range members {
			if m != n.self && m != other.self && (at < 0 || at == i) {
				set := slices.Clone(members)
				set[i] = other.self
				all = append(all, set)
			}
		}
		switch {
		case !s.x.Sizes || other == n:
		case at < 0:
			all = append(all, append(slices.Clone(members), other.self))
		default:
			all = append(all, slices.Delete(slices.Clone(members), at, at+1))
		}
	}
	return all
}

// land lets a transaction reach the catalog, whose row is the one that it compares.
func (s *state) land(i int, told bool) {
	s.open = slices.Clone(s.open)
	c := &s.open[i]
	c.over = true
	s.x.report.Moves++
	s.row.Revision++
	s.row.Members = c.Members
	s.announce()
	if told && s.nodes[c.by].boot == c.boot {
		s.hear(c, replica.Landed)
	}
}

// describe is the action in words, as it is taken in a state.
func (s *state) describe(a action) string {
	switch a.verb {
	case grant:
		return fmt.Sprintf("epoch %d is granted to node %d", s.row.Epoch+1, a.node)
	case see:
		return fmt.Sprintf("node %d sees the next row", a.node)
	case arrive:
		return s.net[a.arg].String() + " arrives"
	case propose:
		return fmt.Sprintf("node %d is given a record", a.node)
	case sync:
		return fmt.Sprintf("the next %d writes of node %d are durable", a.arg, a.node)
	case restart:
		return fmt.Sprintf("the process of node %d begins anew", a.node)
	case powerCut:
		return fmt.Sprintf("node %d loses power, and %d writes", a.node, a.arg)
	case rot:
		return fmt.Sprintf("node %d begins anew, and its log is broken", a.node)
	case move:
		return fmt.Sprintf("node %d is asked for the members %v", a.node, s.sets(s.nodes[a.node])[a.arg])
	case land:
		return fmt.Sprintf("the transaction of node %d lands, told %v", s.open[a.node].by, a.arg == 1)
	}
	if a.verb == wait {
		return fmt.Sprintf("node %d asks again and again", a.node)
	}
	return fmt.Sprintf("node %d hears of its transaction: %s", s.open[a.node].by, [...]string{"nobody knows", "it landed", "it is lost"}[a.arg])
}
