//go:build kafka && system && soak

package kafka

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/loadtest/peers/internal/cache"
)

// kafkaGoFailures returns the tests of kafka-go that are left out, by reason.
func kafkaGoFailures() map[string][]string {
	return map[string][]string{
		"tokens and quotas are read-only in Kafka's protocol": {
			"TestAlterUserScramCredentials", "TestDescribeUserScramCredentials", "TestClientAlterClientQuotas",
			"TestClientCreateACLs", "TestClientDeleteACLs", "TestClientDescribeACLs",
		},
		"Varve places replicas itself": {"TestClientAlterPartitionReassignments", "TestClientAlterPartitionReassignmentsMultiTopics"},
		"it needs a second port with fixed passwords": {
			"TestUnsupportedSASLMechanism", "TestWriter/writing_a_message_with_SASL_Plain_authentication",
		},
		"the Metadata request that creates a topic already shows its partitions": {
			"TestConn/test_delete_topics", "TestConn/test_delete_topics_with_an_invalid_topic",
		},
		"its helper getOffsets calls a nil function, with any broker": {
			"TestReaderConsumerGroup/verify_offset_committed.*", "TestReaderConsumerGroup/consumer_group_commits_on_close",
		},
		"it expects two members to get equal parts of three partitions":             {"TestReaderConsumerGroup/consumer_group_rebalance"},
		"it waits two minutes for a compaction, which follows the upload after ten": {"TestReaderReadCompactedMessage"},
	}
}

// TestKafkaGoSuite runs the tests of segmentio/kafka-go, which expect a broker at localhost:9092.
func TestKafkaGoSuite(t *testing.T) {
	dir, err := cache.Install(t.Context(), "kafka-go", nil, "sh", "-ec", `go mod init suite; go get "$0@v0.4.51"
		go test -mod=mod -c -trimpath -vet=off -o suite "$0"
		cp -R --no-preserve=mode "$(go list -f '{{.Dir}}' "$0")/fixtures" .`, "github.com/segmentio/kafka-go")
	check(t, err)
	var skipped []string
	for _, names := range kafkaGoFailures() {
		for _, name := range names {
			skipped = append(skipped, "^"+strings.ReplaceAll(name, "/", "$/^")+"$")
		}
	}
	// Each test has its own process, because they share a transport that caches metadata.
	command := isolatedCommand(t.Context(), t, `
		: >log
		varve dev --kafka-listen 127.0.0.1:9092 --kafka-advertise localhost:9092 2>>log &
		until grep -q 'Kafka clients can connect' log; do kill -0 $!; sleep 0.05; done
		cd "$SUITE"
		./suite -test.list ^Test | xargs -P4 -I{} sh -c './suite -test.v -test.timeout 5m -test.run "^{}$" -test.skip "$SKIP" \
			>"$HOME/{}" 2>&1 || { grep -v -e waitForTopic -e retrying "$HOME/{}" | tail -n 60 >&2; exit 1; }'
		cat "$HOME"/Test*`)
	command.Env = append(command.Env, "SUITE="+dir, "SKIP="+strings.Join(skipped, "|"), "KAFKA_VERSION=3.7.0", "KAFKA_SKIP_NETTEST=1")
	out := string(output(t, command))
	passed := strings.Count(out, "\n--- PASS")
	t.Logf("%d tests pass, and %d skip themselves", passed, strings.Count(out, "\n--- SKIP"))
	if passed < 140 {
		t.Errorf("%d tests pass, want at least 140", passed)
	}
}
