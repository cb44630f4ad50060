//go:build kafka && system

package kafka

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/infra/testkit/server"
)

// TestMirrorMakerRecipe moves a topic and a group from Apache Kafka with the manual's file, while a producer
// writes, and then back into another Kafka. Topics with limits on their size must arrive whole.
func TestMirrorMakerRecipe(t *testing.T) {
	t.Parallel()
	old := startApacheKafka(t)
	d := franzDriver(t, old)
	d.do(t, request{Op: "create", Topic: "orders", Count: 1, Retention: oneDay})
	m := &move{t: t}
	m.producing(old, func() { m.consume(old, 30) })
	d.do(t, request{Op: "trim", Topic: "orders", Offset: 20}) // The copy gets other offsets.
	limited := fillLimitedTopics(t, old)
	for _, next := range []string{startCluster(t, 3, nil).bootstrap, startApacheKafka(t)} {
		mirror, target := startMirrorMaker(t, old, next), franzDriver(t, next)
		m.producing(old, func() {
			m.consume(old, m.consumed+50)
			eventually(t, func() error {
				got, err := target(bounded(t), request{Op: "positions", Group: "billing", Topic: "orders", Count: 1})
				if err != nil {
					return err
				}
				return equal("the group has a position in the copy", got.Offsets[0] >= 0, true)
			})
			m.consume(next, m.consumed+50)
		})
		m.consume(next, m.produced)
		limited.wantCopied(t, next)
		stopJava(t, mirror)
		m.producing(next, func() { m.consume(next, m.consumed+50) })
		old = next
	}
}

func startMirrorMaker(t testing.TB, from, to string) *server.Process {
	manual, err := os.ReadFile("../../../services/docs/kafka.md")
	check(t, err)
	_, recipe, _ := strings.Cut(string(manual), "```properties\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	lines := []string{strings.NewReplacer("KAFKA:9092", from, "VARVE:9092", to).Replace(recipe), "plugin.discovery=service_load"}
	for _, topic := range []string{"", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."} {
		lines = append(lines, topic+"replication.factor=1") // The test's Kafka has one broker.
	}
	ready := func(context.Context) bool { return true }
	return startJava(t, "mirror", ready, "org.apache.kafka.connect.mirror.MirrorMaker", properties(t, lines...))
}

// move counts the records of a producer and a consumer. Each value is the number of its record.
type move struct {
	t                  *testing.T
	produced, consumed int
}

func (m *move) producing(bootstrap string, meanwhile func()) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.DefaultProduceTopic("orders"))
	check(m.t, err)
	defer cl.Close()
	var stop atomic.Bool
	var producer sync.WaitGroup
	defer producer.Wait()
	defer stop.Store(true)
	producer.Go(func() {
		for ; !stop.Load(); m.produced++ {
			if err := cl.ProduceSync(bounded(m.t), kgo.StringRecord(strconv.Itoa(m.produced))).FirstErr(); err != nil {
				m.t.Errorf("produce: %v", err)
				return
			}
		}
	})
	meanwhile()
}

// consume reads in the group until it has seen that many records, and fails if it skips one.
func (m *move) consume(bootstrap string, total int) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	check(m.t, err)
	defer cl.Close()
	ctx := bounded(m.t)
	for m.consumed < total {
		fetches := cl.PollRecords(ctx, total-m.consumed)
		check(m.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			n, err := strconv.Atoi(string(r.Value))
			if err != nil || n > m.consumed {
				m.t.Fatalf("the consumer got record %q, want at most %d", r.Value, m.consumed)
			}
			m.consumed = max(m.consumed, n+1)
		}
	}
	check(m.t, cl.CommitUncommittedOffsets(ctx))
}
