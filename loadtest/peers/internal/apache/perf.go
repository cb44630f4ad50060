package apache

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/varve-io/varve/loadtest/peers/internal/franz"
)

var steadyRate = regexp.MustCompile(`steady state records sent, ([0-9.]+) records/sec`)

// ProducerPerformance runs Kafka's load generator on a topic, with the Java producer's defaults,
// which include acks=all. It sends the given number of records twice, and returns the records per
// second of the second half. The first half warms up the client.
func ProducerPerformance(ctx context.Context, brokers franz.Brokers, topic string, records, size int) (float64, error) {
	out, err := runTool(ctx, "org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", strings.Join(brokers, ","), "--topic", topic,
		"--num-records", fmt.Sprint(2*records), "--warmup-records", fmt.Sprint(records), "--record-size", fmt.Sprint(size), "--throughput", "-1")
	if err != nil {
		return 0, err
	}
	found := steadyRate.FindStringSubmatch(out)
	if found == nil {
		return 0, fmt.Errorf("ProducerPerformance printed no rate:\n%s", out)
	}
	return strconv.ParseFloat(found[1], 64)
}
