package fitness

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// A broker is fit again after firstHold without a fault. The time doubles, up to longestHold, whenever
// the broker is demoted within longestHold of its return.
const firstHold, longestHold = time.Minute, 15 * time.Minute

// Evidence is the input of [Judge].
type Evidence struct {
	// Registered has the boot nonce of each registered broker.
	Registered map[meta.BrokerID]meta.BootNonce
	// Dead counts the brokers that hold replicas and are not registered.
	Dead int
	// Reports are the recent ones. A broker that has lost its registration may still answer.
	Reports map[meta.BrokerID]Report
	// Previous is the stored verdict, and Age how long each of its brokers has had its state.
	Previous Verdict
	Age      map[meta.BrokerID]time.Duration
}

// Judge returns the fitness of all brokers. It is pure.
func Judge(e Evidence) Verdict {
	running := map[meta.BrokerID]meta.BootNonce{}
	for id, r := range e.Reports {
		running[id] = r.Boot
	}
	maps.Copy(running, e.Registered)

	next := Verdict{}
	for id, was := range e.Previous {
		_, runs := running[id]
		over := was.State == Fit || was.State == Recovering && !runs
		if over && e.Age[id] >= longestHold {
			continue
		}
		next[id] = was.lifted()
		if was.Demoted() && !runs {
			next[id] = was.recovering() // The same process may register again, and must not be fit at once.
		}
	}
	for id, boot := range running {
		if s := e.standing(id, boot); s.Demoted() {
			next[id] = s
		}
	}
	e.keepMajority(next)
	return next
}

func (s Standing) lifted() Standing { return Standing{Boot: s.Boot, Hold: s.Hold} }

func (s Standing) recovering() Standing {
	return Standing{Boot: s.Boot, State: Recovering, Part: s.Part, Hold: s.Hold}
}

// explains reports whether the fault for which a broker was demoted still accounts for what is found.
// The others do not go on probing that part, so only its effect on the catalog may be found.
func (e Evidence) explains(id meta.BrokerID, was, found Standing) bool {
	if was.Part == Catalog {
		return false
	}
	if was.State == Failing {
		return e.Reports[id].Parts[was.Part].fails()
	}
	return was.State == Slow && found.State == Slow && e.workingFor(id, was.Part) == 0
}

// standing takes one broker to its next state.
func (e Evidence) standing(id meta.BrokerID, boot meta.BootNonce) Standing {
	was := e.Previous.Of(id, boot)
	found := e.diagnose(id)
	found.Boot = boot
	if found.Demoted() && found.sameState(was) {
		return was
	}
	if e.explains(id, was, found) {
		return was
	}
	if found.Demoted() {
		found.Hold = was.Hold
		if !was.Demoted() {
			found.Hold = min(max(2*e.Previous[id].Hold, firstHold), longestHold)
		}
		return found
	}
	if !was.Demoted() {
		return was
	}
	// That no fault is found is not enough: the report may be missing, or the others may share the fault now.
	working := e.workingFor(id, was.Part)
	if working == 0 {
		return was
	}
	if was.State != Recovering {
		return was.recovering()
	}
	if min(working, e.Age[id]) < was.Hold {
		return was
	}
	return was.lifted()
}

// workingFor returns how long a part of a broker has worked, or 0 if it is not known to work.
func (e Evidence) workingFor(id meta.BrokerID, part Part) time.Duration {
	if _, registered := e.Registered[id]; !registered {
		return 0
	}
	if len(e.Registered) == 1 {
		return longestHold // A broker alone has no other to be compared with.
	}
	if _, slow := e.slowness(id, part, stillSlowRatio); slow {
		return 0
	}
	if part == Network {
		return e.linksWorkingFor(id)
	}
	own := e.Reports[id].Parts[part]
	measured := func(b meta.BrokerID) bool { return e.Reports[b].Parts[part].Measured }
	compared := own.Measured && slices.ContainsFunc(e.others(id), measured)
	if own.Troubled && !compared {
		return 0
	}
	return own.Working
}

// keepMajority lifts the demotion of slow and recovering brokers that would not be a minority together
// with the dead and failing ones. The others could not carry the load.
func (e Evidence) keepMajority(next Verdict) {
	places := (len(e.Registered)+e.Dead-1)/2 - e.Dead
	var optional []meta.BrokerID
	for id := range e.Registered {
		switch next[id].State {
		case Failing:
			places--
		case Slow, Recovering:
			optional = append(optional, id)
		}
	}
	// A slow broker displaces a recovering one, unless it is slow at the same part. Then it has probably
	// taken over the load that slowed the other, and the two would take turns.
	priority := func(id meta.BrokerID) int {
		samePart := func(other meta.BrokerID) bool {
			return next[other].State == Recovering && next[other].Part == next[id].Part
		}
		switch {
		case next[id].State == Recovering:
			return 2
		case e.Previous[id].Demoted():
			return 0
		case slices.ContainsFunc(e.others(id), samePart):
			return 3
		}
		return 1
	}
	slices.SortFunc(optional, func(a, b meta.BrokerID) int { return cmp.Or(cmp.Compare(priority(a), priority(b)), cmp.Compare(a, b)) })
	for i, id := range optional {
		if i < places {
			continue
		}
		delete(next, id)
		if was, known := e.Previous[id]; known {
			next[id] = was.lifted()
		}
	}
}
