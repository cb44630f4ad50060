package main

import (
	"fmt"

	"github.com/varve-io/varve/infra/bench/pairs"
)

// A target is the bound that a ratio has to meet.
type target struct {
	bound float64
	upper bool // The ratio must stay below the bound. Otherwise it must be at least the bound.
}

func atLeast(bound float64) target { return target{bound: bound} }

func below(bound float64) target { return target{bound: bound, upper: true} }

func (t target) String() string {
	if t.upper {
		return fmt.Sprint("< ", t.bound)
	}
	return fmt.Sprint("≥ ", t.bound)
}

func (t target) metBy(ratio float64) bool {
	if t.upper {
		return ratio < t.bound
	}
	return ratio >= t.bound
}

type verdict string

const (
	met          verdict = "ok"
	missed       verdict = "missed"
	inconclusive verdict = "inconclusive"
)

func (t target) judge(i pairs.Interval) verdict {
	switch {
	case t.metBy(i.Low) != t.metBy(i.High):
		return inconclusive
	case t.metBy(i.Low):
		return met
	}
	return missed
}
