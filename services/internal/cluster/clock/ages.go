package clock

import (
	"math"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// A single broker with a directory as its bucket has no other clock, and cannot tell a stop from a clock that has
// jumped ahead. It therefore leaves each such step out of every age that spans it. What remains is time for which the
// broker has run, which has certainly passed, so deleting by age is late at worst.

const (
	// Forever is the age for a comparison with a time that is not from this clock. It spans all steps.
	Forever time.Duration = math.MaxInt64

	// minStep is how far the clock must move ahead of the last step to begin another.
	minStep = time.Second
	// maxSteps bounds the list of steps. Dropping one only delays deleting.
	maxSteps = 64
	// maxOrdinaryStop is the largest step that is taken for a stop without asking the operator to look at the clock.
	maxOrdinaryStop = 7 * 24 * time.Hour
)

// Ages is a reading of the clock by which ages are measured.
type Ages struct {
	// Now is the time of the wall clock.
	Now meta.Micros

	certain meta.Micros // the time that has certainly come
	steps   steps       // none if the clock is verified
}

// Uncounted returns how much of the wall clock's recent time may not have passed. Something is certainly older than
// age if its time lies more than age and this much before [Ages.Now].
func (a Ages) Uncounted(age time.Duration) time.Duration {
	if len(a.steps) == 0 {
		return 0
	}
	began := a.certain - meta.Micros(age.Microseconds())
	var before time.Duration
	for _, s := range a.steps {
		if s.Since <= began {
			before = s.Ahead
		}
	}
	return a.steps.ahead() - before
}

// Ages returns the clock by which things may be deleted for their age, or the reason why nothing may.
func (g *Guard) Ages() (Ages, error) {
	verified, doubt := g.VerifiedTime()
	if doubt == nil {
		return Ages{Now: verified}, nil
	}
	c, now := g.state.Load(), g.read()
	if len(c.steps) == 0 {
		return Ages{}, doubt
	}
	certain := c.anchor.advance(now.at)
	stepped := certain + meta.Micros(c.steps.ahead().Microseconds())
	return Ages{Now: min(now.wall, stepped), certain: certain, steps: c.steps}, nil
}

// TimeForAge returns the time with which to compare a deadline that lies age after a reading of this clock,
// or the reason why no deadline may end.
func (g *Guard) TimeForAge(age time.Duration) (meta.Micros, error) {
	a, err := g.Ages()
	return a.Now - meta.Micros(a.Uncounted(age).Microseconds()), err
}

// NeedsOperator reports whether the clock is in doubt for another reason than ordinary stops of a single broker.
func (g *Guard) NeedsOperator() bool {
	return g.ExpirySuspended() != nil && !g.state.Load().steps.ordinary()
}

// noteSteps follows [state.step]. A broker that is not alone keeps no steps, because other clocks date its records too.
func (g *Guard) noteSteps(c *state, now reading) {
	alone := g.opts.StoreTime == nil && len(g.otherBrokers()) == 0
	if !alone || c.verified(now) {
		c.steps = nil
		return
	}
	c.steps = c.steps.with(c.anchor.advance(now.at), now.jumpSince(c.anchor))
}

// steps is sorted by Since and by Ahead. It is replaced, never changed.
type steps []catalog.ClockStep

func (s steps) ahead() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].Ahead
}

func (s steps) ordinary() bool {
	return len(s) > 0 && !slices.ContainsFunc(s, func(step catalog.ClockStep) bool { return step.Size > maxOrdinaryStop })
}

// with returns the steps of a clock that is now so far ahead of the certain time.
func (s steps) with(certain meta.Micros, ahead time.Duration) steps {
	if ahead <= 0 {
		return nil
	}
	since := certain
	if first := slices.IndexFunc(s, func(step catalog.ClockStep) bool { return step.Ahead > ahead }); first >= 0 {
		since = s[first].Since // The clock has gone back, which takes back these steps or a part of them.
		s = s[:first]
	}
	if ahead-s.ahead() < minStep {
		return s
	}
	s = slices.Clone(s)
	if len(s) == maxSteps {
		s = s.withoutSmallest()
	}
	return append(s, catalog.ClockStep{Since: since, Ahead: ahead, Size: ahead - s.ahead()})
}

// withoutSmallest joins the step that adds least with the next one. It changes s.
func (s steps) withoutSmallest() steps {
	smallest := 1
	for i := 2; i < len(s)-1; i++ {
		if s[i].Ahead-s[i-1].Ahead < s[smallest].Ahead-s[smallest-1].Ahead {
			smallest = i
		}
	}
	return slices.Delete(s, smallest, smallest+1)
}
