package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/varve-io/varve/loadtest/check"
)

// Result is what came of a scenario.
type Result struct {
	check.Report
	Scenario string
	Pause    Pause  // the longest
	GivenUp  int    // acknowledged records that an abandon said to be lost
	Kafka    string // how much the Kafka clients did, if the scenario has them
	Err      error  // the scenario broke off, or the cluster did not come back
}

// OK reports whether everything that must be zero is, and nothing is lost but what was
// said to be.
func (r *Result) OK() bool {
	others := r.Report
	others.Count[check.Lost] -= r.GivenUp
	return r.Err == nil && others.OK() && r.Acked > 0
}

// Print tells what was wrong, and what was slow.
func (r *Result) Print(w io.Writer) {
	if r.Pause.long() > 0 {
		fmt.Fprintln(w, " ", r.Pause)
	}
	if r.Kafka != "" {
		_, _ = fmt.Fprintln(w, "  Kafka clients:", r.Kafka)
	}
	if !r.OK() { // else what was found is what an abandon gave up
		for _, what := range r.Examples {
			fmt.Fprintln(w, " ", what)
		}
	}
	if r.Err != nil {
		fmt.Fprintln(w, "  broke off:", r.Err)
	}
}

// Run puts a cluster under load, lets the scenario happen, and judges what clients saw.
func (c *Cluster) Run(ctx context.Context, s Scenario, seed uint64, beat time.Duration) Result {
	r := Result{Scenario: s.name}
	stage := &Stage{Cluster: c, random: rand.New(rand.NewPCG(seed, 0)), beat: beat}
	if s.alone != nil {
		h, givenUp, err := s.alone(stage, ctx)
		r.Report, r.GivenUp, r.Err = check.Check(&h), givenUp, err
		// The periodic scenario leaves every shard waiting for an abandon.
		serves := !s.periodic && !s.layout.isLost()
		if serves && err == nil {
			r.Err = stage.audit(ctx, &r.Report)
		}
		return r
	}
	kafka, err := c.startKafkaLoad(ctx, s.workload(), seed)
	if err != nil {
		r.Err = err
		return r
	}
	load, err := NewLoad(ctx, c.Servers, strings.ToLower(s.name), seed)
	if err != nil {
		r.Kafka, r.Err = kafka.finish(ctx)
		r.Err = errors.Join(err, r.Err)
		return r
	}
	stage.load = load
	finishGroup := startGroupLoad(ctx, load, s.workload())
	finishQueue := startQueueLoad(ctx, load, s.workload())
	finishJobs := startLongJobs(ctx, load, s.workload())
	finishBank := startBank(ctx, load, s.workload())
	finishTable := startTableLoad(ctx, load, s.workload())
	// A shard that is created while a broker is cut off has two replicas, and would not survive
	// the scenarios that lose unsynced writes.
	stopSmall := c.small.write(ctx, seed, !s.periodic)
	err = errors.Join(stage.rest(ctx), s.run(stage, ctx))
	c.Network.Heal() // it may have broken off
	err = errors.Join(err, c.Serving(ctx))
	// All writers stop together, so that no reader has to catch up on a saturated machine.
	load.stop()
	stopped := time.Since(load.begin)
	var finishing sync.WaitGroup
	var group, queue, jobs, table, bank error
	finishing.Go(stopSmall)
	finishing.Go(func() { group = finishGroup(ctx) })
	finishing.Go(func() { queue = finishQueue(ctx) })
	finishing.Go(func() { jobs = finishJobs(ctx) })
	finishing.Go(func() { table = finishTable(ctx) })
	finishing.Go(func() { bank = finishBank(ctx) })
	finishing.Go(func() { r.Kafka, r.Err = kafka.finish(ctx) })
	finishing.Wait()
	err = errors.Join(err, group, queue, jobs, table, bank)
	h, unfinished := load.Finish(ctx)
	r.Report, r.Pause, r.Err = check.Check(&h), longestPause(&h, stopped), errors.Join(err, unfinished, r.Err)
	if s.pauseLimit > 0 && r.Pause.long() > s.pauseLimit {
		r.Err = errors.Join(r.Err, fmt.Errorf("the longest pause exceeds %v", s.pauseLimit))
	}
	r.Err = errors.Join(r.Err, stage.audit(ctx, &r.Report))
	return r
}

// printTable has one line a scenario.
func printTable(w io.Writer, all []Result) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, "scenario\tacknowledged\tunknown\trefused\t")
	for _, f := range check.Faults() {
		fmt.Fprintf(t, "%s\t", f)
	}
	fmt.Fprint(t, "given up\tlongest pause\t\t\n")
	for i := range all {
		r := &all[i]
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t", r.Scenario, r.Acked, r.Unknown, r.Refused)
		for _, n := range r.Count {
			fmt.Fprintf(t, "%d\t", n)
		}
		verdict := "ok"
		if !r.OK() {
			verdict = "short"
		}
		fmt.Fprintf(t, "%d\t%.1fs\t%s\t\n", r.GivenUp, r.Pause.long().Seconds(), verdict)
	}
	t.Flush()
}
