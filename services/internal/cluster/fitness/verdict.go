package fitness

import (
	"time"

	"github.com/varve-io/varve/meta"
)

// State says how fit a broker is to lead.
type State string

// The states, from the best to the worst.
const (
	Fit        State = ""
	Recovering State = "recovering"  // Its fault has ended, but not long enough ago.
	Cut        State = "partitioned" // It works, but one other broker cannot reach it.
	Slow       State = "slow"
	Failing    State = "failing"
)

// Rank orders the states. Leadership goes to the member with the lowest rank.
func (s State) Rank() int {
	switch s {
	case Fit:
		return 0
	case Recovering:
		return 1
	case Cut:
		return 2
	case Slow:
		return 3
	}
	return 4
}

// Standing is the fitness of one start of a broker. The zero value is fit.
type Standing struct {
	Boot   meta.BootNonce `json:"boot"`
	State  State          `json:"state,omitempty"`
	Part   Part           `json:"part,omitempty"`
	Detail string         `json:"detail,omitempty"`
	// Hold is how long the broker must work before it is fit again. A fit broker keeps it for a
	// while, so that it doubles at the next fault.
	Hold time.Duration `json:"hold,omitempty"`
}

// Demoted reports whether the broker should lead nothing.
func (s Standing) Demoted() bool { return s.State != Fit }

// Impaired reports whether clients would be served better by a fit broker.
func (s Standing) Impaired() bool { return s.State.Rank() >= Slow.Rank() }

// sameState ignores the detail, whose figures change with every probe.
func (s Standing) sameState(o Standing) bool {
	return s.Boot == o.Boot && s.State == o.State && s.Part == o.Part
}

// Verdict lists the brokers that are demoted, or were lately. It is replaced, never changed.
type Verdict map[meta.BrokerID]Standing

// Of returns the standing of one start of a broker. A restart, which is how many faults are repaired,
// ends a demotion.
func (v Verdict) Of(id meta.BrokerID, boot meta.BootNonce) Standing {
	if s := v[id]; s.Boot == boot {
		return s
	}
	return Standing{}
}

// Unreachable reports whether most other brokers cannot exchange calls with the broker.
func (s Standing) Unreachable() bool { return s.Part == Network && s.State == Failing }

// HasNetworkFault reports whether the broker is demoted for its links to other brokers.
func (s Standing) HasNetworkFault() bool { return s.Demoted() && s.Part == Network }

// SplitsOff reports whether most members of a shard are unreachable. They may still reach each other,
// while a leader among the rest would have no quorum.
func (v Verdict) SplitsOff(members []meta.Member) bool {
	unreachable := 0
	for _, m := range members {
		if v[m.Broker].Unreachable() {
			unreachable++
		}
	}
	return unreachable > len(members)/2
}
