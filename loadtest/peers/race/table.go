package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/varve-io/varve/loadtest/runner/report"
)

// results are what each entry has measured so far.
type results map[entry]struct {
	rounds []figures
	err    error // that ended its rounds
}

// stoppedError is a system that took some of a workload's streams, and no more.
type stoppedError struct {
	streams int
	cause   error
}

func (e *stoppedError) Error() string {
	return fmt.Sprintf("stopped at %d streams: %v", e.streams, e.cause)
}

// sample is a metric of an entry that has measured it in every round.
func (r *race) sample(e entry, m metric) (s sample, err error) {
	result := r.results[e]
	if result.err != nil {
		return nil, result.err
	}
	for _, f := range result.rounds {
		if f[m] > 0 {
			s = append(s, f[m])
		}
	}
	if rounds := e.trial.rounds(r.options); len(s) < rounds {
		return nil, fmt.Errorf("measured in %d of %d rounds", len(s), rounds)
	}
	return s, nil
}

func (r *race) table(rows []row) *report.Table {
	var t report.Table
	for _, row := range rows {
		reach := "-"
		if row.reach > 0 && row.metric.moreIsBetter() {
			reach = fmt.Sprintf(">= %g x", row.reach)
		} else if row.reach > 0 {
			reach = fmt.Sprintf("<= %g x", row.reach)
		}
		figure, ok := r.judge(row)
		t.Add(row.name(), ok, figure, reach)
	}
	return &t
}

func (r *race) judge(row row) (figure string, ok bool) {
	us, them := row.entries(r.options)
	ours, ourErr := r.sample(us, row.metric)
	theirs, theirErr := r.sample(them, row.metric)
	stopped, _ := errors.AsType[*stoppedError](cmp.Or(ourErr, theirErr))
	switch {
	case ourErr != nil && stopped != nil:
		return fmt.Sprintf("%s stopped at %d", us.entrant, stopped.streams), false
	case ourErr != nil:
		return fmt.Sprintf("not run (no figure of %s)", us.entrant), false
	case stopped != nil && len(r.results[them].rounds) == 0: // else it has shown that it can
		return fmt.Sprintf("%s : stopped at %d", ours.spell(row.metric), stopped.streams), true
	case theirErr != nil:
		return fmt.Sprintf("not run (no figure of %s)", them.entrant), false
	}
	ratio := ours.median() / theirs.median()
	figure = ours.spell(row.metric)
	if us != them {
		figure = fmt.Sprintf("%.2f x (%s : %s)", ratio, figure, theirs.spell(row.metric))
	}
	if rate, _ := r.pace(us.heat); rate > 0 { // it was known, or they had not run
		figure += " at " + appendRate.spell(rate)
	}
	if row.metric.moreIsBetter() {
		return figure, ratio >= row.reach
	}
	return figure, ratio <= row.reach || row.reach == 0
}
