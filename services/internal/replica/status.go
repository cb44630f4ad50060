package replica

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
)

// Role is what a replica is doing.
type Role uint8

// The roles, in the order in which a leadership passes through them.
//
//	Following --assignment--> Promising --durable--> Fencing --majority--> Copying --best log own--> Opening --durable--> Leading
//	    ^                                                                                                             |
//	    +------------------------------- a higher epoch, another assignment, resign --------------------------------+
//
// Stopped (an alarm) and Poisoned (storage) are for good.
const (
	Following Role = iota
	Promising      // its own promise is not durable yet
	Fencing        // waits for a majority of promises
	Copying        // copies the best log
	Opening        // its opening entry is not durable yet
	Leading
	Stopped  // something that must not happen: data is kept, nothing is served
	Poisoned // storage failed
)

var roleNames = [...]string{"following", "promising", "fencing", "copying", "opening", "leading", "stopped", "poisoned"}

func (r Role) String() string { return roleNames[r] }

// Status is a view of a replica for its driver and for people.
type Status struct {
	Role    Role
	Lineage meta.Lineage
	Epoch   meta.Epoch // of the newest assignment
	Promise meta.Epoch
	Leader  meta.Member // of the newest assignment
	Serving bool        // leads, and its opening entry is committed: proposals are answered
	// NeedsEpoch: this replica is the row's leader but can't lead that epoch
	// (granted to an older boot, or overtaken): ask for a new one.
	NeedsEpoch bool
	Waiting    []string // what it waits for, "member: reason"; why it stopped
	Changing   []string // what a change of members waits for; empty: none is under way
	Best       meta.Member

	Stranger bool
	Closed   bool // appends are ended in this epoch
	View
}

// View is what the durable state says. LSNs are inclusive unless said otherwise.
type View struct {
	Start       meta.LSN    // first LSN of the local log
	Last        meta.LSN    // last entry appended; Start-1 when there is none
	LastEpoch   meta.Epoch  // and its epoch; 0: not known
	Commit      meta.LSN    // last entry known to be committed
	Next        meta.Offset // next offset to be given out
	Committed   meta.Offset // next offset as of Commit
	StartOffset meta.Offset // as of Commit
	LastTime    meta.Micros // append time of the last entry
	ArchivedEnd meta.LSN    // everything below is in objects that a committed mark names
	Archived    meta.Offset // records below are in such objects, or trimmed
	Droppable   meta.LSN    // everything below is in objects that a written manifest names
	Marks       int         // applied marks that wait for their manifest
	Producers   int
	StateBytes  int      // that the producers and groups take in an archive mark
	Placed      meta.LSN // of the newest trim, fence, final close, or commit of a group's position, committed or not; 0: none is known
	Token       bool     // a fence token is set
	Strict      bool
}

// Status is a view for the driver and for people.
func (r *Replica) Status() Status {
	s := Status{
		Role: r.role, Lineage: r.d.lineage, Epoch: r.row.Epoch, Promise: r.d.promise, Leader: r.row.Leader,
		Serving: r.serving(), Stranger: r.d.stranger, View: r.d.View(),
		Closed: r.d.tail.closed != 0 && r.d.tail.closed == r.d.tail.epoch, Best: r.named,
	}
	s.NeedsEpoch = r.role == Following && r.known && r.row.Lineage == r.d.lineage && r.row.Epoch > 0 && r.row.Leader == r.cfg.Self
	if r.why != nil {
		s.Waiting = append(s.Waiting, r.why.Error())
	}
	s.Waiting = append(s.Waiting, r.waiting()...)
	if r.change != nil {
		s.Changing = r.delays(r.change)
	}
	return s
}

// CountsOn reports whether this copy's tenure counts on a broker's copy or may soon: it is
// a member's, or one's that is to join.
func (r *Replica) CountsOn(b meta.BrokerID) bool {
	return slices.ContainsFunc(r.peers, func(p peer) bool { return p.member.Broker == b })
}

// CommitsWithout reports whether this leader can commit without the replicas of the brokers
// for which skip is true: the rest include a majority that counts and that answers.
func (r *Replica) CommitsWithout(skip func(meta.BrokerID) bool) bool {
	return r.role == Leading && r.agreed(func(p *peer) uint64 {
		if !p.self && (p.missed > 1 || skip(p.member.Broker)) {
			return 0
		}
		return r.held(p)
	}) > 0
}

// waiting names the copies that a candidate or leader waits for, and why each does
// not count: those of the row, and while a change is open those that it wants.
func (r *Replica) waiting() []string {
	if r.role < Fencing || r.role > Leading || r.serving() && r.d.state.lsn == r.d.tail.lsn {
		return nil
	}
	var w []string
	if !(r.named == meta.Member{}) {
		w = append(w, fmt.Sprintf("%s: has the best log, but this replica cannot catch up from it; it should lead", r.named))
	}
	for i := range r.peers {
		p := &r.peers[i]
		if why := r.absence(p); why != "" && (p.seat&inRow != 0 || r.change.isOpen()) {
			w = append(w, p.member.String()+": "+why)
		}
	}
	return w
}

// absence says why a copy does not count now; "" if it does.
func (r *Replica) absence(p *peer) string {
	switch {
	case !p.fenced && !p.now.IsZero():
		return fmt.Sprintf("its broker holds storage %s now, so the replica is untrusted", p.now)
	case !p.fenced:
		return "gave no answer"
	case p.lost:
		return "untrusted, it has lost entries that it acknowledged"
	case p.stranger:
		return "untrusted, it may have lost entries"
	case p.missed > 1:
		return "no longer answers"
	case r.role == Fencing || p.self || p.adopted:
		return ""
	case r.lacks(p) && r.d.baseMark() == 0:
		return "ends below this log's start: it needs the base recorded in the catalog"
	}
	return "has not adopted the epoch yet"
}
