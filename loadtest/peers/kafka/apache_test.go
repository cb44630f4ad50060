//go:build kafka && system

package kafka

import (
	"context"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/infra/testkit/server"
)

// differences has Varve's answer to each step of the script in which it differs from Apache Kafka.
// services/docs/kafka.md describes each of them.
var differences = map[string]string{
	"the default retention": "OK, retention.ms=-1 from DEFAULT_CONFIG",
}

// TestAgainstApacheKafka sends the same requests to an Apache Kafka broker and to Varve.
func TestAgainstApacheKafka(t *testing.T) {
	t.Parallel()
	reference := runScript(t, startApacheKafka(t), true)
	answers := runScript(t, startCluster(t, 1, nil, autoCreate...).bootstrap, false)
	texts := map[string]string{}
	for _, a := range reference {
		texts[a.step] = a.text
	}
	var diverged string // After one difference, the later steps of a seed say nothing.
	for _, got := range answers {
		kafka := texts[got.step]
		seed, _, _ := strings.Cut(got.step, ",")
		want, differs := differences[got.step]
		switch {
		case seed == diverged:
		case strings.HasSuffix(kafka, notCompared):
			diverged = seed
			t.Logf("%s: the comparison ends, because in Kafka %s", got.step, notCompared)
		case !differs && got.text != kafka:
			diverged = seed
			t.Errorf("%s:\nVarve: %s\nKafka: %s", got.step, got.text, kafka)
		case differs && (got.text != want || want == kafka):
			t.Errorf("%s:\nVarve: %s\nKafka: %s\nwant Varve to differ, with: %s", got.step, got.text, kafka, want)
		default:
			t.Logf("%s: %s", got.step, got.text)
		}
	}
}

// startApacheKafka starts a broker that is its own controller, and returns its address.
func startApacheKafka(t testing.TB) string { return newApacheKafka(t).address }

// apacheKafka is a broker that can be killed and started again.
type apacheKafka struct {
	address, config string
	process         *server.Process
}

// newApacheKafka starts a broker with further lines of configuration.
func newApacheKafka(t testing.TB, lines ...string) *apacheKafka {
	address, controller := freeAddress(t), freeAddress(t)
	config := properties(t, append([]string{
		"process.roles=broker,controller", "node.id=1", "log.dirs=" + t.TempDir(),
		"listeners=PLAINTEXT://" + address + ",CONTROLLER://" + controller, "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@" + controller,
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "offsets.retention.check.interval.ms=86400000",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1",
		"log.cleaner.dedupe.buffer.size=4194304",
		"broker.session.timeout.ms=180000", "initial.broker.registration.timeout.ms=180000",
	}, lines...)...)
	// This may download Kafka first, which must not count against the limit of the command.
	format := javaArgs(t, "kafka.tools.StorageTool", "format", "--cluster-id", "dmFydmUtdGVzdC1rYWZrYQ", "--config", config)
	output(t, exec.CommandContext(bounded(t), find(t, "java"), format...))
	k := &apacheKafka{address: address, config: config}
	k.start(t)
	return k
}

func (k *apacheKafka) start(t testing.TB) {
	k.process = startJava(t, "kafka", func(ctx context.Context) bool {
		conn, err := net.Dial("tcp", k.address)
		if err != nil || conn.Close() != nil {
			return false
		}
		cl, err := kgo.NewClient(kgo.SeedBrokers(k.address))
		check(t, err)
		defer cl.Close()
		return cl.Ping(ctx) == nil
	}, "kafka.Kafka", k.config)
}
