package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// rest precedes the kill. A peer without fsync may keep its last two seconds in buffers of its
// own, and this trial times a start, not what that loses.
const rest = 3 * time.Second

// crash kills all nodes, and times from their start until a new client has read a record.
func crash(ctx context.Context, system driver.System, nodes int, s driver.Stream) (time.Duration, error) {
	if err := cluster.Sleep(ctx, rest); err != nil {
		return 0, err
	}
	var kills, starts errgroup.Group
	for node := range nodes {
		kills.Go(func() error { return system.Kill(node) })
	}
	if err := kills.Wait(); err != nil {
		return 0, err
	}
	began := time.Now()
	for node := range nodes {
		starts.Go(func() error { return system.Restart(ctx, node) })
	}
	if err := starts.Wait(); err != nil {
		return 0, err
	}
	at, err := backoff.Retry(ctx, func() (time.Time, error) { return firstRecord(ctx, system, s) },
		backoff.WithBackOff(backoff.NewConstantBackOff(20*time.Millisecond)), backoff.WithMaxElapsedTime(time.Minute))
	if err != nil {
		return 0, fmt.Errorf("read %s after the restart: %w", s.Name, err)
	}
	return at.Sub(began), nil
}

// firstRecord returns when a new client got a stream's first record.
func firstRecord(ctx context.Context, system driver.System, s driver.Stream) (at time.Time, err error) {
	client, err := system.Connect(ctx)
	if err != nil {
		return at, err
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err = client.Read(ctx, s, true, func(driver.Position, []byte) {
		if at.IsZero() {
			at = time.Now()
			cancel()
		}
	})
	if at.IsZero() {
		return at, errors.Join(errors.New("no record came"), err)
	}
	return at, nil
}
