package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// heat is the conditions under which entrants are compared.
type heat struct {
	trial trial
	nodes int
	pacer entrant // of a paced trial: the slower of it and Varve sets the rate
}

// entry is an entrant in a heat. It runs once a round.
type entry struct {
	heat
	entrant
}

func (e entry) String() string {
	name := fmt.Sprintf("%s.%d-node.%s", e.trial, e.nodes, e.entrant)
	if e.trial.isPaced() && e.pacer != e.entrant {
		name += ".against-" + e.pacer.String()
	}
	return name
}

// pacemakers are the entries whose rates a paced heat is derived from.
func (h heat) pacemakers() []entry {
	flatOut := heat{trial: append1KiB, nodes: h.nodes}
	if h.trial.isKafka() {
		flatOut.trial = topicAppend
	}
	return []entry{{flatOut, h.trial.ours()}, {flatOut, h.pacer}}
}

// writer is the entry that writes the records that a replay reads.
func (e entry) writer() entry {
	e.trial = ordinarySustained
	return e
}

// plan lists the entries that rows need, each once, by heat, in an order that they can run in.
func plan(rows []row, o options) (heats [][]entry) {
	for _, r := range rows {
		ours, theirs := r.entries(o)
		needed := []entry{ours, theirs}
		if r.trial.isPaced() && o.rate == 0 {
			needed = append(ours.pacemakers(), needed...)
		}
		if r.trial == ordinarySustained {
			// Varve runs last, so that it does not archive its records during Kafka's run.
			needed = []entry{theirs, ours}
		}
		if r.trial == ordinaryReplay {
			needed = append([]entry{theirs.writer(), ours.writer()}, needed...)
		}
		for _, e := range needed {
			i := slices.IndexFunc(heats, func(entries []entry) bool { return entries[0].heat == e.heat })
			if i < 0 {
				heats = append(heats, []entry{e})
			} else if !slices.Contains(heats[i], e) {
				heats[i] = append(heats[i], e)
			}
		}
	}
	return heats
}

// runHeats has measure run every entry once a round, until ctx ends. An entry that has failed
// does not run again.
func (r *race) runHeats(ctx context.Context, heats [][]entry, measure func(context.Context, entry, int) (figures, error)) {
	n, total := 0, 0
	for _, e := range slices.Concat(heats...) {
		total += e.trial.rounds(r.options)
	}
	for _, entries := range heats {
		for round := range entries[0].trial.rounds(r.options) {
			first := round % len(entries)
			for _, e := range slices.Concat(entries[first:], entries[:first]) {
				result := r.results[e]
				if n++; result.err != nil {
					continue
				}
				fmt.Fprintf(r.progress, "%d/%d  %s, round %d\n", n, total, e, round+1)
				began := time.Now()
				f, err := measure(ctx, e, round)
				if ctx.Err() != nil {
					return
				}
				if result.err = err; err != nil {
					r.say("FAILED: %v", err)
				} else {
					result.rounds = append(result.rounds, f)
					r.say("%s (took %.0f s)", f, time.Since(began).Seconds())
				}
				r.results[e] = result
			}
		}
	}
}

// pace is the records a second of a heat; 0 is flat out.
func (r *race) pace(h heat) (float64, error) {
	if !h.trial.isPaced() {
		return 0, nil
	} else if r.rate > 0 {
		return r.rate, nil
	}
	slower := math.Inf(1)
	for _, e := range h.pacemakers() {
		s, err := r.sample(e, appendRate)
		if err != nil {
			return 0, fmt.Errorf("the highest rate of %s is not known: %w", e.entrant, err)
		}
		slower = min(slower, s.median())
	}
	return slower / 2, nil
}
