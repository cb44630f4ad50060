package fitness

import (
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file decides which end of a broken link is at fault.

func (e Evidence) link(from, to meta.BrokerID) Link { return e.Reports[from].Links[to] }

// isolated reports whether a broker's links to several others, and to most of them, are broken in either direction.
func (e Evidence) isolated(id meta.BrokerID) bool {
	others, broken := 0, 0
	for other := range e.Registered {
		if other == id {
			continue
		}
		others++
		if e.link(id, other).broken() || e.link(other, id).broken() {
			broken++
		}
	}
	return broken >= 2 && broken > others/2
}

// networkFails reports whether a broker has been isolated for long from brokers that reach each other.
func (e Evidence) networkFails(id meta.BrokerID) bool {
	if !e.isolated(id) {
		return false
	}
	lost := slices.DeleteFunc(e.others(id), func(other meta.BrokerID) bool {
		return !e.link(id, other).fails() && !e.link(other, id).fails()
	})
	for _, from := range lost {
		if slices.ContainsFunc(lost, func(to meta.BrokerID) bool { return e.link(from, to).succeeds() }) {
			return true
		}
	}
	return false
}

// cutFrom returns a broker that has long failed to reach this one, although neither is isolated.
// Leaders then go where that broker can forward requests to them. A link that is cut in both
// directions demotes both of its ends.
func (e Evidence) cutFrom(id meta.BrokerID) (meta.BrokerID, bool) {
	if _, registered := e.Registered[id]; !registered || e.isolated(id) {
		return "", false
	}
	for _, from := range e.others(id) {
		// Both directions share the connection for replication, so the report of either end is enough.
		cut := e.link(from, id).fails() || e.link(id, from).Disconnected >= failAfter
		if cut && !e.isolated(from) && e.hasAlternative(from, id) {
			return from, true
		}
	}
	return "", false
}

// hasAlternative reports whether some broker could lead for both ends of a broken link.
func (e Evidence) hasAlternative(from, to meta.BrokerID) bool {
	// Without the report of a third broker, an open connection shows that only the port of the other end hangs.
	portHangs := e.link(from, to).Connected
	for third := range e.Registered {
		if third == from || third == to {
			continue
		}
		// The links of an isolated broker return one by one, and the last is no fault of its other end.
		out, reported := e.Reports[from].Links[third]
		steady := !reported || out.Condition.succeeds()
		if steady && e.link(third, from).succeeds() && e.link(third, to).succeeds() {
			return true
		}
		if _, reports := e.Reports[third]; reports || !e.link(from, third).succeeds() {
			portHangs = false
		}
	}
	return portHangs
}

// strands reports whether some broker has lost the catalog and its link to the catalog's leader, but reaches
// another broker that could lead. Its lease ends before the link counts as cut, so neither end is demoted for that.
func (e Evidence) strands(leader, other meta.BrokerID) bool {
	stranded := false
	for id, report := range e.Reports {
		if e.link(id, other).Failing > 0 {
			return false // That broker would be stranded in turn.
		}
		if report.Parts[Catalog].fails() && e.link(id, leader).Condition.fails() && e.link(id, other).Condition.succeeds() {
			stranded = true
		}
	}
	return stranded
}

// linksWorkingFor returns how long all links of a broker have worked, apart from those for which the
// broker at the other end is demoted.
func (e Evidence) linksWorkingFor(id meta.BrokerID) time.Duration {
	var working []time.Duration
	for _, other := range e.others(id) {
		if e.isolated(other) {
			continue
		}
		if from, cut := e.cutFrom(other); cut && from == id {
			continue
		}
		for _, l := range []Link{e.link(id, other), e.link(other, id)} {
			if l.broken() {
				return 0
			}
			if l.Working > 0 {
				working = append(working, l.Working)
			}
		}
	}
	if len(working) == 0 {
		return 0
	}
	return slices.Min(working)
}
