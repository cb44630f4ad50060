package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	floodClients = 8
	floodCalls   = 64 // Each client keeps this many appends in flight, and as many creations.
	floodShards  = 24
	floodRecord  = 64 << 10
	floodKept    = 16 << 20 // The retention in bytes, so that the bucket does not fill the machine's disk.
)

// flood counts the calls of one kind.
type flood struct{ sent, done, waited atomic.Int64 }

// repeat makes calls without a pause until ctx ends.
func (f *flood) repeat(ctx context.Context, call func(n int64) error) {
	for ctx.Err() == nil {
		began := time.Now()
		if call(f.sent.Add(1)) == nil {
			f.done.Add(1)
			f.waited.Add(int64(time.Since(began)))
		}
	}
}

func (f *flood) String() string {
	mean := time.Duration(f.waited.Load() / max(f.done.Load(), 1))
	return fmt.Sprintf("%d of %d succeeded, after %v on average", f.done.Load(), f.sent.Load(), mean.Round(time.Millisecond))
}

// overload saturates all brokers with appends and creations. They share that fault, so none may be demoted.
func (s *Stage) overload(ctx context.Context) error {
	const stream = namespace + "/overload/flood"
	settings := &sdk.StreamSettings{RetentionBytes: new(uint64(floodKept))}
	if _, err := s.load.admin.CreateStream(ctx, stream, sdk.CreateOptions{Shards: floodShards, Settings: settings}); err != nil {
		return err
	}
	var pids []int
	for _, b := range s.Brokers {
		pids = append(pids, b.PID())
	}
	value := make([]byte, floodRecord)
	_, _ = rand.Read(value) // It never fails.
	flooding, cancel := context.WithTimeout(ctx, s.overloadFor)
	defer cancel()
	var appends, creations flood
	var calls sync.WaitGroup
	for range floodClients {
		c := s.load.client()
		appendOne := func(n int64) error {
			_, err := c.Append(flooding, stream, []sdk.Record{{Value: value}}, sdk.AppendOptions{Shard: new(uint32(n % floodShards))})
			return err
		}
		createOne := func(n int64) error {
			_, err := c.CreateStream(flooding, fmt.Sprintf("%s-%d", stream, n), sdk.CreateOptions{Shards: 1})
			return err
		}
		for range floodCalls {
			calls.Go(func() { appends.repeat(flooding, appendOne) })
			calls.Go(func() { creations.repeat(flooding, createOne) })
		}
	}
	calls.Wait()
	fmt.Printf("  appends: %v\n  creations: %v\n", &appends, &creations)
	if appends.done.Load() == 0 || creations.done.Load() == 0 {
		return errors.New("the overloaded cluster made no progress")
	}
	ctx, cancel = context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	var errs []error
	for i, b := range s.Brokers {
		errs = append(errs, s.wantZero(ctx, i, demotionsMetric))
		if b.PID() != pids[i] {
			errs = append(errs, fmt.Errorf("%s exited under the load", cluster.Name(i)))
		}
	}
	return errors.Join(errs...)
}
