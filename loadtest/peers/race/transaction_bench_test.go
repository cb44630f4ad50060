package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// beforeTransactions is the last commit without transactions.
const beforeTransactions = "39033bb923f4c66c1c20709942e360198bb5181a"

const transactionPairs, transactionPartitions, bulkRecords = 12, 3, 200_000

func startBrokers(b *testing.B, binary string) franz.Brokers {
	setting := cluster.Plain(binary, b.TempDir(), 3, "--auto-create")
	setting.KafkaNamespace = "default"
	c := cluster.ForTest(b, setting)
	mustSucceed(b, c.Start(b.Context()))
	return strings.Split(c.KafkaServers, ",")
}

// withTopic runs use with a new topic.
func withTopic(b *testing.B, connect func(context.Context) (driver.Client, error), use func(topic string)) {
	admin, err := connect(b.Context())
	mustSucceed(b, err)
	defer func() { _ = admin.Close() }()
	topic := driver.Stream{Name: fmt.Sprint("topic-", time.Now().UnixNano()), Shards: transactionPartitions}
	mustSucceed(b, admin.Create(b.Context(), topic))
	use(topic.Name)
	mustSucceed(b, admin.Delete(b.Context(), topic))
}

func newProducer(b *testing.B, brokers franz.Brokers, topic string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	mustSucceed(b, err)
	_, _, err = client.ProducerID(b.Context())
	mustSucceed(b, err)
	return client
}

// compareRates reports the ratios of two rates, after a turn of each to warm up.
func compareRates(b *testing.B, metric string, ours, theirs func() float64) {
	ours()
	theirs()
	pairs.Report(b, metric, pairs.Measure(b, transactionPairs, ours, theirs))
}

// produceBulk returns the records a second of one producer, which commits at an interval unless that is 0.
func produceBulk(b *testing.B, brokers franz.Brokers, topic string, commitEvery time.Duration) float64 {
	var options []kgo.Opt
	if commitEvery > 0 {
		options = append(options, kgo.TransactionalID("bulk"))
	}
	client, value := newProducer(b, brokers, topic, options...), make([]byte, 1024)
	defer client.Close()
	began := time.Now()
	for left := bulkRecords; left > 0; {
		if commitEvery > 0 {
			mustSucceed(b, client.BeginTransaction())
		}
		results := kgo.AbortingFirstErrPromise(client)
		for end := time.Now().Add(cmp.Or(commitEvery, time.Hour)); left > 0 && time.Now().Before(end); left-- {
			client.Produce(b.Context(), &kgo.Record{Value: value}, results.Promise())
		}
		mustSucceed(b, errors.Join(client.Flush(b.Context()), results.Err()))
		if commitEvery > 0 {
			mustSucceed(b, client.EndTransaction(b.Context(), kgo.TryCommit))
		}
	}
	return bulkRecords / time.Since(began).Seconds()
}

func bulkRate(b *testing.B, brokers franz.Brokers, commitEvery time.Duration) func() float64 {
	return func() (rate float64) {
		withTopic(b, brokers.Connect, func(topic string) { rate = produceBulk(b, brokers, topic, commitEvery) })
		return rate
	}
}

func fetchRate(b *testing.B, brokers franz.Brokers) func() float64 {
	return func() (rate float64) {
		withTopic(b, brokers.Connect, func(topic string) {
			produceBulk(b, brokers, topic, 0)
			client, began := newProducer(b, brokers, topic, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(10*time.Millisecond)), time.Now()
			defer client.Close()
			for left := bulkRecords; left > 0; {
				fetches := client.PollFetches(b.Context())
				mustSucceed(b, fetches.Err())
				left -= fetches.NumRecords()
			}
			rate = bulkRecords / time.Since(began).Seconds()
		})
		return rate
	}
}

// BenchmarkTransactionRate gives the row transaction-rate of `make bench`. It is limited by waiting: the join, the
// decision and the markers are synced one after the other, and only then may the producer continue.
func BenchmarkTransactionRate(b *testing.B) {
	brokers := startBrokers(b, cluster.Binary(b))
	for b.Loop() {
		compareRates(b, pairs.Figure, bulkRate(b, brokers, 100*time.Millisecond), bulkRate(b, brokers, 0))
	}
}

// BenchmarkWithoutTransactions gives the rows plain-append and plain-read.
func BenchmarkWithoutTransactions(b *testing.B) {
	binary, err := server.BuildCommit(b.Context(), "../../..", beforeTransactions, b.TempDir())
	mustSucceed(b, err)
	now, before := startBrokers(b, cluster.Binary(b)), startBrokers(b, binary)
	for b.Loop() {
		compareRates(b, pairs.Figure, bulkRate(b, now, 0), bulkRate(b, before, 0))
		compareRates(b, "read", fetchRate(b, now), fetchRate(b, before))
	}
}

// commitRate returns the transactions a second of 16 producers. Each transaction has two records in two partitions.
func commitRate(b *testing.B, brokers franz.Brokers, topic string, d time.Duration) float64 {
	var clients []*kgo.Client
	for i := range 16 {
		// Kafka refuses a batch while the last transaction is finishing. By default, the client then pauses for seconds.
		clients = append(clients, newProducer(b, brokers, topic, kgo.TransactionalID(fmt.Sprint("small-", i)),
			kgo.RequestRetries(1000), // Kafka takes seconds to create its transaction log.
			kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })))
	}
	var commits atomic.Int64
	var producers errgroup.Group
	began, value := time.Now(), make([]byte, 1024)
	for _, client := range clients {
		producers.Go(func() (err error) {
			defer client.Close()
			for ; err == nil && time.Since(began) < d; commits.Add(1) {
				err = errors.Join(client.BeginTransaction(), client.ProduceSync(b.Context(), kgo.SliceRecord(value), kgo.SliceRecord(value)).FirstErr(),
					client.EndTransaction(b.Context(), kgo.TryCommit))
			}
			return err
		})
	}
	mustSucceed(b, producers.Wait())
	return float64(commits.Load()) / time.Since(began).Seconds()
}

// BenchmarkSmallTransactions gives the row transaction-small. Kafka syncs the topic, but not its transaction log.
func BenchmarkSmallTransactions(b *testing.B) {
	brokers := startBrokers(b, cluster.Binary(b))
	kafka, err := apache.Start(b.Context(), peers.Options{Dir: filepath.Join(b.TempDir(), "kafka"), Nodes: 3, Fsync: true})
	mustSucceed(b, err)
	closeAtEnd(b, kafka.Close)
	withTopic(b, brokers.Connect, func(ours string) {
		withTopic(b, kafka.Connect, func(theirs string) {
			commitRate(b, kafka.Brokers, theirs, 5*time.Minute) // The JVMs compile their code.
			for b.Loop() {
				compareRates(b, pairs.Figure, func() float64 { return commitRate(b, brokers, ours, 5*time.Second) },
					func() float64 { return commitRate(b, kafka.Brokers, theirs, 5*time.Second) })
			}
		})
	})
}
