package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	jobKeys, jobsPerKey = 12, 100
	// longJobLease is short enough that the longer jobs need extensions.
	longJobLease = 10 * time.Second
	// jobStep times the number of its key is how long a job runs. The first job of key 0 spans all restarts.
	jobStep = 500 * time.Millisecond
)

// keyHistory checks that the jobs of each key run once, in order, and one at a time. It is safe for concurrent use.
type keyHistory struct {
	mu             sync.Mutex
	started, ended [jobKeys]byte
	fault          error // The first one.
}

func (h *keyHistory) start(key, n byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.fault != nil:
	case n < h.started[key]:
		h.fault = fmt.Errorf("job %d of key %d ran twice", n, key)
	case n > h.started[key]:
		h.fault = fmt.Errorf("job %d of key %d overtook job %d", n, key, h.started[key])
	case n > h.ended[key]:
		h.fault = fmt.Errorf("job %d of key %d ran beside the previous one", n, key)
	}
	h.started[key] = n + 1
}

func (h *keyHistory) end(key, n byte, interruption error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if interruption != nil && h.fault == nil {
		h.fault = fmt.Errorf("job %d of key %d was interrupted: %w", n, key, interruption)
	}
	h.ended[key] = n + 1
}

// verdict returns the first fault. The workers must have stopped.
func (h *keyHistory) verdict() error {
	for key, n := range h.ended {
		if n != jobsPerKey {
			return cmp.Or(h.fault, fmt.Errorf("only %d of %d jobs of key %d ran", n, jobsPerKey, key))
		}
	}
	return h.fault
}

// startLongJobs starts the workers of an ordered queue, if the scenario is the rolling restart. The caller must
// call finish before it closes l. The remaining jobs then take no time.
func startLongJobs(ctx context.Context, l *Load, scenario string) (finish func(context.Context) error) {
	if scenario != "rolling" {
		return func(context.Context) error { return nil }
	}
	q := &queueLoad{stream: namespace + "/" + scenario + "/long-jobs", admin: l.client()}
	if err := appendLongJobs(ctx, q); err != nil {
		return func(context.Context) error { return err }
	}
	var history keyHistory
	slow, hurry := context.WithCancel(ctx)
	handle := func(ctx context.Context, j *sdk.Job) error {
		history.start(j.Key[0], j.Value[0])
		_ = cluster.Sleep(slow, cmp.Or(time.Duration(j.Key[0])*jobStep, time.Hour))
		history.end(j.Key[0], j.Value[0], context.Cause(ctx))
		return nil
	}
	working, dismiss := context.WithCancel(ctx)
	var workers errgroup.Group
	for range queueWorkers { // They have spare slots, so a job that is delivered again starts at once.
		queue := q.through(l.client())
		workers.Go(func() error { return queue.Work(working, handle, sdk.WorkOptions{Concurrency: jobKeys / 2}) })
	}
	return func(ctx context.Context) error {
		hurry()
		ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
		defer cancel()
		_, err := q.drained(ctx)
		dismiss()
		if err = errors.Join(err, workers.Wait(), history.verdict()); err != nil {
			return fmt.Errorf("long jobs: %w", err)
		}
		return nil
	}
}

func appendLongJobs(ctx context.Context, q *queueLoad) error {
	_, err := q.admin.CreateStream(ctx, q.stream, sdk.CreateOptions{Shards: queueShards})
	if err == nil {
		_, err = q.through(q.admin).Configure(ctx, sdk.QueueSettings{Lease: longJobLease, Ordered: true})
	}
	p := q.admin.Producer(q.stream)
	for i := 0; i < jobKeys*jobsPerKey && err == nil; i++ {
		err = p.AppendAsync(ctx, sdk.Record{Key: []byte{byte(i % jobKeys)}, Value: []byte{byte(i / jobKeys)}}, nil)
	}
	return errors.Join(err, p.Close(ctx))
}
