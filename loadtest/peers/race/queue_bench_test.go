package main

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/gotest"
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
	queueKeys    = 1000
	queueDelayed = 1_000_000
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
	compareQueues(b, varveQueue(b, startQueueCluster(b), "bench/jobs", false), startNATSQueue(b))
}

// BenchmarkReleasedQueue gives the row queue-leases: the workload of BenchmarkQueue, against brokers of release
// 0.3.0, which stores no leases.
func BenchmarkReleasedQueue(b *testing.B) {
	released, err := server.BuildCommit(b.Context(), "../../..", gotest.Releases()[2].Commit, b.TempDir())
	mustSucceed(b, err)
	compareQueues(b, varveQueue(b, startQueueCluster(b), "bench/jobs", false), varveQueue(b, startQueueClusterOf(b, released), "bench/jobs", false))
}

// BenchmarkOrderedQueue gives the row queue-ordered: the workload of BenchmarkQueue with order by key
// over 1,000 keys, against a plain queue on the same cluster. A key waits for the commits of each lease and ack.
func BenchmarkOrderedQueue(b *testing.B) {
	client := startQueueCluster(b)
	compareQueues(b, varveQueue(b, client, "bench/ordered", true), varveQueue(b, client, "bench/plain", false))
}

// BenchmarkDelayedQueue gives the row queue-delayed: that workload on a queue in which a million jobs
// wait for one to two days, against a plain queue. The first measurement includes reading past them.
func BenchmarkDelayedQueue(b *testing.B) {
	const stream = "bench/delayed"
	client := startQueueCluster(b)
	delayed := varveQueue(b, client, stream, false)
	records := slices.Repeat([]sdk.Record{{Value: make([]byte, queueValue)}}, queueAppend)
	for range queueDelayed / queueAppend {
		for i := range records {
			records[i].Headers = []sdk.Header{sdk.Delay(24*time.Hour + rand.N(24*time.Hour))}
		}
		_, err := client.Append(b.Context(), stream, records)
		mustSucceed(b, err)
	}
	compareQueues(b, delayed, varveQueue(b, client, "bench/plain", false))
}

func compareQueues(b *testing.B, ours, theirs workQueue) {
	for b.Loop() {
		ourRate := func() float64 { return ours.rate(b) }
		theirRate := func() float64 { return theirs.rate(b) }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, queuePairs, ourRate, theirRate))
	}
}

// rate fills the queue, and then measures how fast the workers empty it.
func (q workQueue) rate(b *testing.B) float64 {
	for left := *queueJobs; left > 0; left -= queueAppend {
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
				} else if acks.Add(1) == int64(*queueJobs) {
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
	return float64(*queueJobs) / took.Seconds()
}

func mustSucceed(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func startQueueCluster(b *testing.B) *sdk.Client {
	binary, err := server.TestBinary()
	mustSucceed(b, err)
	return startQueueClusterOf(b, binary)
}

func startQueueClusterOf(b *testing.B, binary string) *sdk.Client {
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

// varveQueue creates a queue. The jobs of an ordered one have queueKeys keys in turn.
func varveQueue(b *testing.B, client *sdk.Client, stream string, ordered bool) workQueue {
	ctx, added := b.Context(), 0
	_, err := client.CreateStream(ctx, stream, sdk.CreateOptions{Shards: 1})
	mustSucceed(b, err)
	queue := client.Queue(stream, "workers")
	_, err = queue.Configure(ctx, sdk.QueueSettings{MaxUnfinished: queueUnacked, Ordered: ordered})
	mustSucceed(b, err)
	return workQueue{
		add: func(ctx context.Context, jobs int) error {
			records := slices.Repeat([]sdk.Record{{Value: make([]byte, queueValue)}}, jobs)
			for i := 0; i < jobs && ordered; i++ {
				records[i].Key = strconv.AppendInt(nil, int64(added%queueKeys), 10)
				added++
			}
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
