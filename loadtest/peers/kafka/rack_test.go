//go:build kafka && system

package kafka

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/sdk"
)

func TestConsumersWithARackReadInTheirZone(t *testing.T) {
	t.Parallel()
	const topic, partitions, records = "events", 12, 1200
	c := startCluster(t, 3, nil)
	c.Kill()
	for i, b := range c.Brokers {
		b.AddFlags(fmt.Sprint("--zone=z", i))
	}
	c.start(t)
	cli[any](t, c, "stream", "create", topic, "--shards", fmt.Sprint(partitions), "--json")
	producer := c.sdk.Producer(stream(topic))
	for i := range records {
		_, err := producer.Append(bounded(t), sdk.Record{Key: fmt.Append(nil, i), Value: []byte("value")})
		check(t, err)
	}
	check(t, producer.Close(bounded(t)))
	c.awaitTopic(t, topic, partitions)
	sentFar := func() (bytes uint64) {
		brokers, err := c.sdk.BucketRequests(bounded(t))
		check(t, err)
		for _, b := range brokers {
			bytes += b.GetTraffic().GetSentFarBytes() + b.GetTraffic().GetSentUnknownBytes()
		}
		return bytes
	}
	lines := func(command *exec.Cmd) int { return strings.Count(string(output(t, command)), "value\n") }
	for name, read := range map[string]func() int{
		"franz-go": func() (n int) {
			client, err := franzClient(nil, kgo.SeedBrokers(c.bootstrap), kgo.ConsumeTopics(topic), kgo.Rack("z1"))
			check(t, err)
			defer client.Close()
			for ctx := bounded(t); n < records && ctx.Err() == nil; {
				n += client.PollFetches(ctx).NumRecords()
			}
			return n
		},
		"kcat": func() int { return lines(kcat(t, c, "", "-C", "-t", topic, "-e", "-X", "client.rack=z1")) },
		"Java": func() int {
			return lines(exec.CommandContext(bounded(t), find(t, "java"), javaArgs(t, "org.apache.kafka.tools.consumer.ConsoleConsumer",
				"--bootstrap-server", c.bootstrap, "--topic", topic, "--from-beginning", "--max-messages", fmt.Sprint(records),
				"--consumer-property", "client.rack=z1")...))
		},
	} {
		eventually(t, func() error { // On a busy machine, a follower can lag.
			before := sentFar()
			check(t, equal("records that "+name+" read", read(), records))
			return equal("bytes that "+name+" got from other zones", sentFar()-before, 0)
		})
	}
}
