package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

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
	records := pairs.Size(bulkRecords, 1000)
	began := time.Now()
	for left := records; left > 0; {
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
	return float64(records) / time.Since(began).Seconds()
}

func bulkRate(b *testing.B, brokers franz.Brokers, commitEvery time.Duration) func() float64 {
	return func() (rate float64) {
		withTopic(b, brokers.Connect, func(topic string) { rate = produceBulk(b, brokers, topic, commitEvery) })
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
