package explore

import (
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Options say which world is explored.
type Options struct {
	Members int // of the first row; default 3
	Spares  int // nodes beside them

	Elections int // epochs that are granted
	Writes    int // records that are proposed
	Restarts  int // processes that end and begin again
	PowerCuts int // machines that lose what was not synced
	Rots      int // logs that a start finds broken
	Changes   int // sets of members that are asked for

	Fresh     bool // the shard is new: its first epoch is 1, and followers begin with that row at any time
	Sizes     bool // changes also make the set larger or smaller
	Periodic  bool // nodes answer from the page cache
	Resend    bool // the records are one, which its producer sends again and again, for offset 0
	Again     bool // requests arrive again, also when they were answered
	Late      bool // answers may come late as well
	SlowDisks bool // every write may take its time

	Twins replica.Twins
	Limit int // ends the search after so many states; 0: none
}

// Report says what was seen.
type Report struct {
	States    int // different ones
	Steps     int // ways from one to the next
	Depth     int // of the longest way
	Committed int // entries, at most
	Moves     int // times that a change of members landed
	Complete  bool
}

func (r Report) String() string {
	return fmt.Sprintf("%d states, %d steps, at most %d deep, %d entries committed, members changed %d times", r.States, r.Steps, r.Depth, r.Committed, r.Moves)
}

// echoes is of how many states one is asked whether old messages still do something.
const echoes = 16

// aheads is of how many states one is asked what an election would lead to.
const aheads = 64

// deepest is how long a way may be. Everything that happens is bounded by a budget, so a
// longer one goes in circles.
const deepest = 400

type explorer struct {
	Options
	report Report
	seen   map[uint64]struct{}
	states []*state
	taken  []action
	ways   []way
	buf    []byte
}

// Run goes through every state that can be reached. The error tells how a rule was
// broken, step by step.
func Run(o Options) (r Report, err error) {
	if o.Members == 0 {
		o.Members = 3
	}
	x := &explorer{Options: o, seen: map[uint64]struct{}{}, ways: ways(min(o.Members, 3), o.Members+o.Spares)}
	defer func() {
		r = x.report
		switch v := recover().(type) {
		case nil:
		case violation:
			err = fmt.Errorf("%s\n%s", v.text, x.story())
		default:
			panic(fmt.Sprintf("%v\n%s\n%s", v, debug.Stack(), x.story()))
		}
	}()
	first := x.begin()
	x.seen[first.sum()] = struct{}{}
	x.report.States = 1
	x.report.Complete = x.visit(first)
	return x.report, nil
}

// story tells how the present state was reached.
func (x *explorer) story() string {
	var b strings.Builder
	for i, a := range x.taken {
		fmt.Fprintf(&b, "%3d. %s\n", i+1, x.states[i].describe(a))
	}
	return b.String()
}

// begin is the world in which nothing happened yet.
func (x *explorer) begin() *state {
	s := &state{x: x, left: budget{x.Elections, x.Writes, x.Restarts, x.PowerCuts, x.Rots, x.Changes}}
	for i := range x.Members + x.Spares {
		n := &node{id: i, heard: make([]uint64, x.Members+x.Spares)}
		n.self = meta.Member{Broker: meta.BrokerID(fmt.Sprint(i)), Storage: meta.StorageID{0: byte(i + 1)}}
		n.open(replica.NewDurable(), x.Twins)
		s.nodes = append(s.nodes, n)
		if i < x.Members {
			s.row.Members = append(s.row.Members, n.self)
		}
	}
	s.row.Revision, s.row.Shard, s.row.Lineage, s.row.Instance, s.row.Now = 1, shard, lineage, 1, now
	for i := range s.nodes {
		if x.Fresh {
			s.touch(i)
		} else {
			s.assign(i)
		}
	}
	s.settle()
	return s
}

// visit looks at a state that is new, and at all that follow from it. It reports whether
// it came to the end.
func (x *explorer) visit(s *state) bool {
	for _, a := range s.actions(nil) {
		x.states, x.taken = append(x.states, s), append(x.taken, a)
		n := s.after(a)
		x.report.Steps++
		sum := n.sum()
		if _, ok := x.seen[sum]; !ok {
			x.seen[sum] = struct{}{}
			x.report.States++
			x.report.Depth, x.report.Committed = max(x.report.Depth, len(x.taken)), max(x.report.Committed, len(n.truth))
			if len(x.taken) > deepest {
				violate("no end is in sight after %d steps", deepest)
			}
			n.check()
			if x.report.States%echoes == 0 {
				n.echo()
			}
			if x.report.States%aheads == 0 {
				n.ahead()
			}
			if x.report.States == x.Limit || !x.visit(n) {
				return false
			}
		}
		x.states, x.taken = x.states[:len(x.states)-1], x.taken[:len(x.taken)-1]
	}
	return true
}
