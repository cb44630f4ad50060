package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// warmKafka is one run's use of the Kafka cluster that many runs share, because three JVMs need
// minutes to compile their code. Close only deletes the topics.
type warmKafka struct {
	*apache.System
	ctx context.Context
}

func (k warmKafka) Close() error { return k.Clear(k.ctx) }

// keepsKafka reports whether a shared cluster is running and suits a trial. The ordinary trials
// need a cluster with TLS, and the others one without.
func (r *race) keepsKafka(t trial) bool {
	if r.kafka == nil || !t.needsWarmJVM() {
		return false
	}
	hasTLS := r.kafka.TLS != nil
	return hasTLS == t.isOrdinary()
}

// warmKafka returns the shared cluster. If none is running, it starts one and warms it up.
func (r *race) warmKafka(ctx context.Context, o peers.Options, secure bool) (_ driver.System, err error) {
	if r.kafka == nil {
		o.Dir = r.path("kafka")
		start, warmUp := apache.Start, r.warmUp
		if secure {
			start, warmUp = r.startSecureKafka, r.warmUpOrdinary
		}
		if r.kafka, err = start(ctx, o); err != nil {
			return nil, err
		}
		r.say("warming up the JVMs for %v", r.warmup)
		if err := warmUp(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("warm up: %w", err), r.stopKafka())
		}
	}
	r.kafka.Fsync = o.Fsync
	return warmKafka{r.kafka, ctx}, nil
}

// startSecureKafka starts Kafka with the same kind of certificates as Varve has.
func (r *race) startSecureKafka(ctx context.Context, o peers.Options) (*apache.System, error) {
	certs, err := cluster.NewCerts(ctx, r.varve, filepath.Join(o.Dir, "certs"), o.Nodes)
	if err != nil {
		return nil, err
	}
	return apache.StartSecure(ctx, o, apache.Certificates{CA: certs.CA, Nodes: certs.Brokers, Client: certs.Client})
}

// warmUp appends and reads, in turn slowly and at full speed, with and without fsync. The slow turns
// make many small requests, and leave processor time to the compilers.
func (r *race) warmUp(ctx context.Context) error {
	defer syncDisks()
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

// warmUpOrdinary runs the ordinary loads in turn. Single records get most of the time, because they
// use the most code and leave processor time to the compilers.
func (r *race) warmUpOrdinary(ctx context.Context) error {
	defer syncDisks()
	for end := time.Now().Add(r.warmup); time.Now().Before(end); {
		for _, t := range []trial{ordinaryEvents, ordinaryCatchUp, ordinarySustained} {
			o := r.options
			o.sustain = max(time.Second, min(time.Until(end), 6*r.duration))
			if err := r.warmUpWith(ctx, t, o); err != nil {
				return fmt.Errorf("%s: %w", t, err)
			}
		}
	}
	return nil
}

// warmUpAgain repeats a trial on the shared cluster for an eighth of the warm-up's time. The trials at
// full speed need that: their rate still rises after several runs, and other loads have run since the warm-up.
func (r *race) warmUpAgain(ctx context.Context, t trial) error {
	defer syncDisks()
	for end := time.Now().Add(r.warmup / 8); time.Now().Before(end); {
		if err := r.warmUpWith(ctx, t, r.options); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
	}
	return nil
}

// warmUpWith runs one trial on the shared cluster. It prints the figures, which show whether the JVMs
// are still getting faster.
func (r *race) warmUpWith(ctx context.Context, t trial, o options) (err error) {
	run := &ordinaryRun{options: o, system: warmKafka{r.kafka, ctx}, say: func(string, ...any) {}}
	defer func() { err = errors.Join(err, run.close()) }()
	ctx, cancel := context.WithTimeout(ctx, runLimit+o.sustain)
	defer cancel()
	f, err := run.measure(ctx, t)
	if err != nil {
		return err
	}
	r.say("warm-up, %s: %s", t, f)
	if t != ordinarySustained {
		return nil
	}
	if f, err = run.replay(ctx); err != nil {
		return err
	}
	r.say("warm-up, %s: %s", ordinaryReplay, f)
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
