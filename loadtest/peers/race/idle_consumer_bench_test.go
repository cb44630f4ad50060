package main

import (
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// BenchmarkIdleConsumer gives the row kafka-idle: the processor time of three brokers while
// one consumer waits at the ends of 5,000 partitions, against the same on Apache Kafka.
func BenchmarkIdleConsumer(b *testing.B) {
	for b.Loop() {
		setting := cluster.Plain(cluster.Binary(b), b.TempDir(), 3, "--auto-create")
		setting.KafkaNamespace = "default"
		c := cluster.ForTest(b, setting)
		mustSucceed(b, c.Start(b.Context()))
		ours := idleCores(b, strings.Split(c.KafkaServers, ","), func(i int) int { return c.Brokers[i].PID() })
		c.Kill()

		kafka, err := apache.Start(b.Context(), peers.Options{Dir: filepath.Join(b.TempDir(), "kafka"), Nodes: 3})
		mustSucceed(b, err)
		closeAtEnd(b, kafka.Close)
		theirs := idleCores(b, kafka.Brokers, func(i int) int { return kafka.Processes()[i].PID })
		b.ReportMetric(ours/theirs, "figure")
	}
}

// idleCores returns the cores that the brokers use after a consumer has read one record from each partition.
func idleCores(b *testing.B, brokers franz.Brokers, pid func(broker int) int) float64 {
	ctx := b.Context()
	admin, err := brokers.Connect(ctx)
	mustSucceed(b, err)
	defer func() { _ = admin.Close() }()
	var topics []string
	var records []*kgo.Record
	for i := range 25 {
		topic := driver.Stream{Name: fmt.Sprint("idle-", i), Shards: 200}
		mustSucceed(b, admin.Create(ctx, topic))
		topics = append(topics, topic.Name)
		for p := range topic.Shards {
			records = append(records, &kgo.Record{Topic: topic.Name, Partition: int32(p), Value: []byte("record")})
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchMaxWait(500*time.Millisecond)) // This is the default of the Java client and of librdkafka.
	mustSucceed(b, err)
	defer client.Close()
	mustSucceed(b, client.ProduceSync(ctx, records...).FirstErr())
	without := fewestCores(b, pid)
	client.AddConsumeTopics(topics...)
	for unread := len(records); unread > 0; {
		fetches := client.PollFetches(ctx)
		mustSucceed(b, fetches.Err())
		unread -= fetches.NumRecords()
	}
	with := fewestCores(b, pid) // The client keeps fetching.
	b.Logf("%.3f cores with the consumer, and %.3f without", with, without)
	return with
}

// fewestCores returns the lowest use in several periods, which leaves out most of the work of a JVM's compilers.
func fewestCores(b *testing.B, pid func(broker int) int) float64 {
	const period = 10 * time.Second
	seconds := func() (sum float64) {
		for i := range 3 {
			p, err := procfs.NewProc(pid(i))
			mustSucceed(b, err)
			stat, err := p.Stat()
			mustSucceed(b, err)
			sum += stat.CPUTime()
		}
		return sum
	}
	fewest := math.Inf(1)
	for range 4 {
		before := seconds()
		time.Sleep(period)
		fewest = min(fewest, (seconds()-before)/period.Seconds())
	}
	return fewest
}
