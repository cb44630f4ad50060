package fitness

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file compares what one broker measures now with what the others do.

// A part is slow if its fastest recent probe took slowRatio times as long as the slowest of a typical
// other broker. It has recovered below stillSlowRatio.
const slowRatio, stillSlowRatio = 5, 2

// diagnose returns the worst present fault of a broker.
func (e Evidence) diagnose(id meta.BrokerID) Standing {
	// The catalog comes last, because a fault of the disk or the network also affects a catalog member.
	for _, parts := range [][]Part{{Disk, Network, Bucket}, {Catalog}} {
		for _, part := range parts {
			if detail, failing := e.failure(id, part); failing {
				return Standing{State: Failing, Part: part, Detail: detail}
			}
		}
		for _, part := range parts {
			if detail, slow := e.slowness(id, part, slowRatio); slow {
				return Standing{State: Slow, Part: part, Detail: detail}
			}
		}
	}
	if from, cut := e.cutFrom(id); cut {
		return Standing{State: Cut, Part: Network, Detail: fmt.Sprintf("broker %s cannot reach it", from)}
	}
	return Standing{}
}

// others lists the registered brokers except one, by name.
func (e Evidence) others(id meta.BrokerID) []meta.BrokerID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.Registered)), func(other meta.BrokerID) bool { return other == id })
}

// failure reports whether a broker fails at something that another one succeeds at.
func (e Evidence) failure(id meta.BrokerID, part Part) (detail string, failing bool) {
	if part == Network {
		return "most of its links to other brokers fail", e.networkFails(id)
	}
	own := e.Reports[id].Parts[part]
	if !own.fails() {
		return "", false
	}
	succeeds := func(other meta.BrokerID) bool {
		c := e.Reports[other].Parts[part]
		if own.Error == "" && c.Slowest > probeTimeout/3 {
			return false // In a shared overload, one broker times out while another barely does not.
		}
		return c.succeeds()
	}
	return cmp.Or(own.Error, "it does not answer"), slices.ContainsFunc(e.others(id), succeeds)
}

// slowness reports whether the probes of a broker take ratio times as long as those of the others.
func (e Evidence) slowness(id meta.BrokerID, part Part, ratio time.Duration) (detail string, slow bool) {
	var own, usual []time.Duration
	for _, c := range e.Reports[id].conditions(part, "") {
		own = append(own, c.Fastest)
	}
	if len(own) == 0 || slices.Min(own) < part.slowFrom() {
		return "", false
	}
	for _, other := range e.others(id) {
		for _, c := range e.Reports[other].conditions(part, id) {
			usual = append(usual, c.Slowest)
		}
	}
	if len(usual) == 0 {
		return "", false
	}
	slices.Sort(usual)
	fastest, typical := slices.Min(own), usual[len(usual)/2]
	if fastest < ratio*max(typical, e.Reports[id].Scheduling) {
		return "", false
	}
	return fmt.Sprintf("a probe takes %v, and %v on other brokers", fastest.Round(time.Millisecond), typical.Round(time.Millisecond)), true
}

// conditions returns the measured conditions of a part. The network has one for each link, except that to one broker.
func (r Report) conditions(part Part, except meta.BrokerID) (list []Condition) {
	if part != Network {
		if c := r.Parts[part]; c.Measured {
			list = append(list, c)
		}
		return list
	}
	for to, l := range r.Links {
		if l.Measured && to != except {
			list = append(list, l.Condition)
		}
	}
	return list
}
