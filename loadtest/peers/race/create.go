package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// creators is the number of callers that create streams at once.
const creators = 64

// createRate measures how many streams a second are created and acknowledge their first record.
func (r *race) createRate(ctx context.Context, system driver.System, nodes int) (figures, error) {
	client, err := system.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }()
	create := func(ctx context.Context, s driver.Stream) error { return createWritten(ctx, client, s) }
	if direct, ok := client.(interface {
		CreateWritten(context.Context, driver.Stream, []byte) error
	}); ok {
		create = func(ctx context.Context, s driver.Stream) error {
			return direct.CreateWritten(ctx, s, make([]byte, 1<<10))
		}
	}
	callers, ctx := errgroup.WithContext(ctx)
	callers.SetLimit(creators)
	var created atomic.Int64
	began := time.Now()
	for i := range max(1, int(r.scale*5000)) {
		callers.Go(func() error {
			err := create(ctx, driver.Stream{Name: fmt.Sprintf("user-%d-%d", began.Unix(), i), Shards: 1})
			if err == nil {
				created.Add(1)
			}
			return err
		})
	}
	err = callers.Wait()
	if err != nil && created.Load() > 0 && atItsLimit(err, system.Processes()[:nodes]) {
		err = &stoppedError{int(created.Load()), err}
	}
	return figures{appendRate: float64(created.Load()) / time.Since(began).Seconds()}, err
}

// createWritten creates a stream, and returns when it has acknowledged a record.
func createWritten(ctx context.Context, client driver.Client, stream driver.Stream) error {
	if err := client.Create(ctx, stream); err != nil {
		return err
	}
	answers := make(chan driver.Answer, 1)
	producer, err := client.Producer(ctx, stream, driver.ProducerOptions{InFlight: 1, Answer: func(_ uint64, a driver.Answer) { answers <- a }})
	if err != nil {
		return err
	}
	defer func() { _ = producer.Close() }()
	for n := uint64(0); ; n++ {
		producer.Send(ctx, n, []driver.Record{{Value: make([]byte, 1<<10)}})
		select {
		case a := <-answers:
			// NATS may report a stream as created before it takes records.
			if !errors.Is(a.Err, jetstream.ErrNoStreamResponse) || cluster.Sleep(ctx, 10*time.Millisecond) != nil {
				return cmp.Or(ctx.Err(), a.Err)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
