package main

import (
	"context"
	"errors"
	"flag"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/nats"
	"github.com/varve-io/varve/sdk"
)

var queueJobs = flag.Int("queue-jobs", 20_000, "jobs in one measurement of BenchmarkQueue")

const (
	queueWorkers = 16
	queueValue   = 128
	queuePairs   = 10
	// queueUnacked is the default limit of a Varve queue. NATS gets the same.
	queueUnacked = 10_000
	// queueAppend is the number of jobs that are appended before their acknowledgements are awaited.
	queueAppend = 500
)

// workQueue is one system's queue.
type workQueue struct {
	add func(ctx context.Context, jobs int) error
	// work is one worker. It calls acked for each ack that the server has confirmed, until ctx ends.
	work func(ctx context.Context, acked func(error)) error
}

// BenchmarkQueue gives the row queue-acks of `make bench`: confirmed acks a second of 16 workers that
// share one client, on a queue of one shard and on a NATS JetStream work queue with sync_interval
// "always". Each has three nodes and a backlog of jobs. A worker handles one job at a time and does
// not wait for the confirmation of an ack before its next job.
func BenchmarkQueue(b *testing.B) {
	ours := varveQueue(b, startBenchCluster(b), "bench/jobs")
	theirs := startNATSQueue(b)
	for b.Loop() {
		ourRate := func() float64 { return ours.rate(b) }
		theirRate := func() float64 { return theirs.rate(b) }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, queuePairs, ourRate, theirRate))
	}
}

// rate fills the queue, and then measures how fast the workers empty it.
func (q workQueue) rate(b *testing.B) float64 {
	jobs := pairs.Size(*queueJobs, 100)
	for left := jobs; left > 0; left -= queueAppend {
		mustSucceed(b, q.add(b.Context(), min(left, queueAppend)))
	}
	finished := errors.New("all jobs are acknowledged")
	bounded, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	ctx, stop := context.WithCancelCause(bounded)
	defer stop(nil)
	var acks atomic.Int64
	var workers errgroup.Group
	began := time.Now()
	for range queueWorkers {
		workers.Go(func() error {
			defer stop(errors.New("a worker has stopped"))
			return q.work(ctx, func(err error) {
				if err != nil {
					stop(err)
				} else if acks.Add(1) == int64(jobs) {
					stop(finished)
				}
			})
		})
	}
	<-ctx.Done()
	took := time.Since(began)
	if mustSucceed(b, workers.Wait()); context.Cause(ctx) != finished {
		b.Fatalf("after %d acks: %v", acks.Load(), context.Cause(ctx))
	}
	return float64(jobs) / took.Seconds()
}

func mustSucceed(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func startBenchCluster(b *testing.B) *sdk.Client {
	binary, err := server.TestBinary()
	mustSucceed(b, err)
	ctx := b.Context()
	c, err := cluster.New(ctx, cluster.Setting{
		Programs: cluster.Programs{Varve: binary}, Dir: b.TempDir(), Objects: "dir://" + b.TempDir(), Brokers: 3,
		Defaults: true, RealDisks: true, RealNetwork: true, RealClocks: true,
	})
	mustSucceed(b, err)
	closeAtEnd(b, c.Close)
	mustSucceed(b, c.Start(ctx))
	client, err := sdk.Dial(c.Servers)
	mustSucceed(b, err)
	closeAtEnd(b, client.Close)
	_, err = client.CreateNamespace(ctx, "bench", nil, "")
	mustSucceed(b, err)
	return client
}

// varveQueue creates a queue.
func varveQueue(b *testing.B, client *sdk.Client, stream string) workQueue {
	ctx := b.Context()
	_, err := client.CreateStream(ctx, stream, sdk.CreateOptions{Shards: 1})
	mustSucceed(b, err)
	queue := client.Queue(stream, "workers")
	_, err = queue.Configure(ctx, sdk.QueueSettings{MaxUnfinished: queueUnacked})
	mustSucceed(b, err)
	return workQueue{
		add: func(ctx context.Context, jobs int) error {
			records := slices.Repeat([]sdk.Record{{Value: make([]byte, queueValue)}}, jobs)
			_, err := client.Append(ctx, stream, records)
			return err
		},
		work: func(ctx context.Context, acked func(error)) error {
			return queue.Work(ctx, func(context.Context, *sdk.Job) error { return nil }, sdk.WorkOptions{Settled: func(_ *sdk.Job, err error) { acked(err) }})
		},
	}
}

func startNATSQueue(b *testing.B) workQueue {
	const subject = "jobs"
	system, err := nats.Start(b.Context(), peers.Options{Dir: filepath.Join(b.TempDir(), "nats"), Nodes: 3, Fsync: true}, nats.Async)
	mustSucceed(b, err)
	closeAtEnd(b, system.Close)
	js, consumer, disconnect, err := system.WorkQueue(b.Context(), subject, queueUnacked)
	mustSucceed(b, err)
	closeAtEnd(b, disconnect)
	return workQueue{
		add: func(ctx context.Context, jobs int) (err error) {
			pending := make([]jetstream.PubAckFuture, jobs)
			for i := 0; i < jobs && err == nil; i++ {
				pending[i], err = js.PublishAsync(subject, make([]byte, queueValue))
			}
			for i := 0; i < jobs && err == nil; i++ {
				select {
				case <-pending[i].Ok():
				case err = <-pending[i].Err():
				case <-ctx.Done():
					err = ctx.Err()
				}
			}
			return err
		},
		work: func(ctx context.Context, acked func(error)) error {
			var acks errgroup.Group
			consuming, err := consumer.Consume(func(m jetstream.Msg) {
				acks.Go(func() error {
					acked(m.DoubleAck(ctx))
					return nil
				})
			})
			if err != nil {
				return err
			}
			<-ctx.Done()
			closed := consuming.Closed()
			consuming.Stop()
			<-closed
			return acks.Wait()
		},
	}
}
