package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/varve-io/varve/loadtest/driver"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/workload"
)

// warmKafka is one run's use of the Kafka cluster that many runs share, because three JVMs need
// minutes to compile their code. Close only deletes the topics.
type warmKafka struct {
	*apache.System
	ctx context.Context
}

func (k warmKafka) Close() error { return k.Clear(k.ctx) }

// warmKafka returns the shared cluster. The first call starts it and warms it up.
func (r *race) warmKafka(ctx context.Context, o peers.Options) (_ driver.System, err error) {
	if r.kafka == nil {
		o.Dir = r.path("kafka")
		if r.kafka, err = apache.Start(ctx, o); err != nil {
			return nil, err
		}
		r.say("warming up the JVMs for %v", r.warmup)
		if err := r.warmUp(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("warm up: %w", err), r.stopKafka())
		}
	}
	r.kafka.Fsync = o.Fsync
	return warmKafka{r.kafka, ctx}, nil
}

// warmUp appends and reads, in turn slowly and at full speed, with and without fsync. The slow turns
// make many small requests, and leave processor time to the compilers.
func (r *race) warmUp(ctx context.Context) error {
	defer syscall.Sync()
	for began, turn := time.Now(), 0; time.Since(began) < r.warmup; turn++ {
		load := workload.Load{Shards: partitionCount, Producers: producers}
		if turn%2 == 0 {
			load.Consumers, load.Rate, load.Keys.Count = 1, 2000, keyCount
		}
		r.kafka.Fsync = turn%4 >= 2
		w := workload.Workload{Name: "warm-up", Duration: r.duration, Timeout: 2 * time.Minute, Loads: []workload.Load{load}}
		_, err := runner.Run(ctx, r.kafka, w, runner.Options{Keep: true})
		if err := errors.Join(err, r.kafka.Clear(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// stopKafka ends the shared cluster, if there is one.
func (r *race) stopKafka() error {
	kafka := r.kafka
	if r.kafka = nil; kafka == nil {
		return nil
	}
	return kafka.Close()
}
