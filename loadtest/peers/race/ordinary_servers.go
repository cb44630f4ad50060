package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/loadtest/runner/workload"
)

// measureOrdinary runs an entry of an ordinary trial once. The servers of ordinarySustained keep
// running afterwards, so that the systems can take turns in the rounds of ordinaryReplay.
func (r *race) measureOrdinary(ctx context.Context, e entry, round int, w workload.Workload) (figures, error) {
	if e.trial == ordinaryReplay {
		return r.replay(ctx, e)
	}
	system, err := r.start(ctx, e, w)
	if err != nil {
		return nil, err
	}
	atFullSpeed := e.trial == ordinaryEvents || e.trial == ordinaryCatchUp
	if e.entrant == kafkaDefault && atFullSpeed && round == 0 {
		if err := r.warmUpAgain(ctx, e.trial); err != nil {
			return nil, errors.Join(err, system.Close())
		}
	}
	r.noteSettings(e, system.Describe())
	run := &ordinaryRun{options: r.options, system: system, settle: r.duration / 2, say: r.say}
	r.sayProcesses(run.brokers())
	ctx, cancel := context.WithTimeout(ctx, runLimit+max(3*r.duration, r.sustain))
	defer cancel()
	f, err := run.measure(ctx, e.trial)
	if err != nil {
		return nil, errors.Join(err, run.close())
	}
	if e.trial != ordinarySustained {
		return f, run.close()
	}
	p := periods{entrant: e.entrant, p99: run.delays.ByPeriod(99)}
	r.periods = append(r.periods, p)
	r.say("%s", p)
	run.delays = nil // Other runs must not have a larger heap, and thus fewer garbage collections.
	if r.replayable == nil {
		r.replayable = map[entrant]*ordinaryRun{}
	}
	r.replayable[e.entrant] = run
	return f, nil
}

func (r *race) replay(ctx context.Context, e entry) (figures, error) {
	run := r.replayable[e.entrant]
	if run == nil {
		return nil, fmt.Errorf("there are no records to replay, because %s failed", e.writer())
	}
	ctx, cancel := context.WithTimeout(ctx, runLimit)
	defer cancel()
	return run.replay(ctx)
}

// dropReplayable ends the runs that were kept for a replay.
func (r *race) dropReplayable() (err error) {
	for _, run := range r.replayable {
		err = errors.Join(err, run.close())
	}
	r.replayable = nil
	return err
}
