package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// span is when something can have taken effect, both ends included.
type span struct{ from, to time.Duration }

// step is an append or an observation, as the model sees it. The state of the model
// is the log's next offset, or the smallest of a run of next offsets that nobody
// observed.
type step struct {
	span
	looks    bool
	state    uint64  // needed
	after    uint64  // the state that follows; of an append
	offset   uint64  // of an append
	expected *uint64 // of a conditional append, or of a refused one
}

// moments checks that the answers of a log are linearizable.
func (c *checker) moments(log Log) {
	spans, ok := c.spans(log)
	if !ok {
		return
	}
	steps := c.looks(log)
	seen := map[uint64]bool{}
	for _, s := range steps {
		seen[s.state] = true
	}
	state := uint64(0)
	for i, at := range spans {
		offset := uint64(i)
		a := c.given[c.logs[log].values[offset]]
		conditional := a != nil && a.Expected != nil
		if !seen[offset] && !seen[offset+1] && !conditional {
			continue
		}
		s := step{span: at, state: state, after: offset + 1, offset: offset}
		if conditional {
			s.expected = a.Expected
		}
		steps, state = append(steps, s), offset+1
	}
	for _, part := range parts(steps) {
		if what := part.judge(); what != "" {
			c.found(Contradicted, "%s of %s", what, log)
		}
	}
}

// spans says when each record of a log can have been appended, as narrowly as the log's
// order tells. It is not ok when that order goes against time.
func (c *checker) spans(log Log) (spans []span, ok bool) {
	values := c.logs[log].values
	spans = make([]span, len(values))
	from, to := time.Duration(math.MinInt64), time.Duration(math.MaxInt64)
	for i, value := range values {
		if a := c.given[value]; a != nil {
			from = max(from, a.Called)
		}
		spans[i].from = from
	}
	ok = true
	for i, value := range slices.Backward(values) {
		if a := c.given[value]; a != nil && a.Outcome == Acked {
			to = min(to, a.Returned)
		}
		if spans[i].to = to; spans[i].from > to {
			c.found(Reordered, "%q at offset %d of %s is behind a record that was called after it was answered, or before one that was answered before it was called", value, i, log)
			return nil, false
		}
	}
	return spans, ok
}

// looks lists what was observed of a log's next offset.
func (c *checker) looks(log Log) (steps []step) {
	for _, t := range c.h.Tails {
		if t.Log == log {
			steps = append(steps, step{span: span{t.Called, t.Returned}, looks: true, state: t.Next})
		}
	}
	for _, f := range c.h.Fences {
		if f.Log == log && f.Outcome == Acked {
			steps = append(steps, step{span: span{f.Called, f.Returned}, looks: true, state: f.Next})
		}
	}
	for i := range c.h.Appends {
		if a := &c.h.Appends[i]; a.Outcome == Refused && a.Expected != nil && a.Log == log {
			steps = append(steps, step{span: span{a.Called, a.Returned}, looks: true, state: a.Next, expected: a.Expected})
		}
	}
	return steps
}

// part is a stretch of steps with a moment of quiet before and behind it.
type part struct {
	state uint64 // that it begins in
	steps []step
}

func parts(steps []step) (all []part) {
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.from, b.from) })
	state, begin, busy := uint64(0), 0, time.Duration(math.MinInt64)
	next := state
	for i, s := range steps {
		if i > begin && s.from > busy {
			all = append(all, part{state, steps[begin:i]})
			begin, state = i, next
		}
		busy, next = max(busy, s.to), max(next, s.after)
	}
	if begin < len(steps) {
		all = append(all, part{state, steps[begin:]})
	}
	return all
}

// patience bounds the search for an order in one part.
const patience = time.Minute

// judge says what is wrong with a part, or "".
func (p *part) judge() string {
	operations := make([]porcupine.Operation, len(p.steps))
	for i := range p.steps {
		s := &p.steps[i]
		operations[i] = porcupine.Operation{Input: s, Call: int64(s.from), Return: int64(s.to)}
	}
	switch porcupine.CheckOperationsTimeout(p.model(), operations, patience) {
	case porcupine.Ok:
		return ""
	case porcupine.Illegal:
		return fmt.Sprintf("no order explains the answers near offset %d", p.state)
	default:
		return fmt.Sprintf("no order was found in time for the answers near offset %d", p.state)
	}
}

func (p *part) model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return p.state },
		Step: func(state, input, _ any) (bool, any) {
			s := input.(*step)
			switch {
			case state.(uint64) != s.state:
				return false, state
			case s.looks:
				return s.expected == nil || *s.expected != s.state, state
			default:
				return s.expected == nil || *s.expected == s.offset, s.after
			}
		},
	}
}
