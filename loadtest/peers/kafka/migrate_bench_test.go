//go:build kafka && system

package kafka

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/server"
)

// fill writes JSON records of about 1 KiB to a range of partitions, with lz4 in batches of 16 KiB as Java's producer makes them.
// They compress to about half. It returns the number of records.
func (s *side) fill(topic string, first, partitions int32, bytesEach int) (records int64) {
	cl := s.client(kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerLinger(50*time.Millisecond))
	defer cl.Close()
	var failure atomic.Pointer[error]
	random, payload := rand.NewChaCha8([32]byte{}), make([]byte, 200)
	for i := range bytesEach >> 10 {
		for p := range partitions {
			_, _ = random.Read(payload) // It never fails.
			value := fmt.Appendf(nil, `{"event": %d, "payload": "%x", "padding": "%0570d"}`, i, payload, p)
			cl.Produce(s.t.Context(), &kgo.Record{Topic: topic, Partition: first + p, Value: value}, func(_ *kgo.Record, err error) {
				if err != nil {
					failure.Store(&err)
				}
			})
			records++
		}
	}
	check(s.t, cl.Flush(s.t.Context()))
	if err := failure.Load(); err != nil {
		s.t.Fatal(*err)
	}
	return records
}

// records returns the sum of a topic's end offsets, or 0 if there is no such topic.
func (s *side) records(topic string) (n int64) {
	ends, _ := s.ListEndOffsets(bounded(s.t), topic) // The caller asks again.
	ends.Each(func(end kadm.ListedOffset) { n += max(end.Offset, 0) })
	return n
}

func timed(work func()) float64 {
	began := time.Now()
	work()
	return time.Since(began).Seconds()
}

// migrate-rate and migrate-bytes: 1.5 GiB of records in 12 partitions go to one broker. The time of the command includes its
// start and the promotion. That of MirrorMaker begins when its first record has arrived.
func BenchmarkMigration(b *testing.B) {
	kafka := newApacheKafka(b)
	m := newMigration(b, kafka, startCluster(b, 1, nil))
	m.old.create("events", 12)
	total := m.old.fill("events", 0, 12, pairs.Size(128<<20, 1<<20))
	for b.Loop() {
		own := timed(func() {
			output(b, m.command("copy", "--once"))
			output(b, m.command("promote", "events", "--still=0"))
		})
		check(b, equal("records in the copy", m.new.records("events"), total))
		usage, err := m.cluster.sdk.GetQuota(b.Context(), "default")
		check(b, err)
		directories, err := m.old.DescribeAllLogDirs(b.Context(), nil)
		check(b, err)
		var original int64
		directories[1].EachPartition(func(p kadm.DescribedLogDirPartition) {
			if p.Topic == "events" {
				original += p.Size
			}
		})
		_, err = m.cluster.sdk.DeleteStream(b.Context(), "events", 0)
		check(b, err)

		mirror := startMirrorMaker(b, kafka.address, m.cluster.bootstrap)
		var first int64
		eventually(b, func() error {
			first = m.new.records("events")
			return equal("MirrorMaker has begun", first > 0, true)
		})
		other := timed(func() {
			eventually(b, func() error { return equal("MirrorMaker is done", m.new.records("events") >= total, true) })
		})
		mirror.Kill()
		b.Logf("%d records took %.1f s, and %d took %.1f s with MirrorMaker; %d bytes are stored for Kafka's %d", total, own, total-first, other, usage.GetStoredBytes(), original)
		b.ReportMetric(float64(total)/own/(float64(total-first)/other), "figure")
		b.ReportMetric(float64(usage.GetStoredBytes())/float64(original), "bytes")
	}
}

// startMirrorMaker runs MirrorMaker 2 with the settings that a move needs: the topics keep their names, the records
// stay compressed, and the positions of groups are copied.
func startMirrorMaker(t testing.TB, from, to string) *server.Process {
	lines := []string{
		"clusters=old,new",
		"old.bootstrap.servers=" + from,
		"new.bootstrap.servers=" + to,
		"old->new.enabled=true",
		"old.consumer.isolation.level=read_committed",
		"new.producer.compression.type=gzip",
		"new.producer.batch.size=262144",
		"new.producer.linger.ms=100",
		"new.producer.max.request.size=16777216",
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
		"offset-syncs.topic.location=target",
		"emit.heartbeats.enabled=false",
		"sync.topic.acls.enabled=false",
		"sync.group.offsets.enabled=true",
		"sync.group.offsets.interval.seconds=1",
		"emit.checkpoints.interval.seconds=1",
		"refresh.groups.interval.seconds=5",
		"offset.lag.max=0",
		"plugin.discovery=service_load",
	}
	for _, topic := range []string{"", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."} {
		lines = append(lines, topic+"replication.factor=1") // The benchmark's clusters have one broker.
	}
	ready := func(context.Context) bool { return true }
	return startJava(t, "mirror", ready, "org.apache.kafka.connect.mirror.MirrorMaker", properties(t, lines...))
}

// migrate-memory: the peak resident MiB of a copy of 1,000 partitions. Each has 128 KiB of records, and 16 have another 64 MiB,
// so that all workers hold full segments.
func BenchmarkMigrationMemory(b *testing.B) {
	m := newMigration(b, newApacheKafka(b, "log.index.size.max.bytes=1048576"), startCluster(b, 1, nil))
	partitions := pairs.Size[int32](250, 16)
	for i := range pairs.Size(4, 1) {
		topic := fmt.Sprint("wide-", i)
		m.old.create(topic, partitions)
		m.old.fill(topic, 0, partitions, 128<<10)
	}
	m.old.fill("wide-0", 0, 16, pairs.Size(64<<20, 64<<10))
	for b.Loop() {
		command := m.command("copy", "--once")
		b.Logf("%s", output(b, command))
		b.ReportMetric(float64(command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss>>10), "figure")
	}
}

// migrate-pause: the time of a promotion of 100 partitions that hold 20 MiB of records each, against 2 MiB. Both have
// 64 KiB more in each partition that are not copied yet.
func BenchmarkMigrationPause(b *testing.B) {
	m := newMigration(b, newApacheKafka(b, "log.index.size.max.bytes=1048576"), startCluster(b, 1, nil))
	partitions, history := pairs.Size[int32](100, 2), pairs.Size(2<<20, 16<<10)
	pause := func(topic string, bytesEach int) float64 {
		m.old.create(topic, partitions)
		m.old.fill(topic, 0, partitions, bytesEach)
		output(b, m.command("copy", "--once", "--topics", topic))
		total := m.old.records(topic) + m.old.fill(topic, 0, partitions, 64<<10)
		seconds := timed(func() { output(b, m.command("promote", topic)) })
		eventually(b, func() error { return equal("records in "+topic, m.new.records(topic), total) })
		return seconds
	}
	for b.Loop() {
		short, long := pause("short", history), pause("long", 10*history)
		b.Logf("the promotions took %.2f s and %.2f s, of which 3 s are the wait for a still source", short, long)
		b.ReportMetric(long/short, "figure")
	}
}
