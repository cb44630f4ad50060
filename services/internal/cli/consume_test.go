package cli_test

import (
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestReadWithAGroupSkipsNothingAfterACommitBeyondTheTail(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral", "--kafka-listen", "127.0.0.1:0")
	good(t, s.address, "old\n", "append", "events")
	conn, err := net.Dial("tcp", strings.TrimSpace(s.says("Kafka clients can connect to ")))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	beyond := []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1000, LeaderEpoch: -1}}
	answer, err := (&nodetest.KafkaConn{Conn: conn}).Do(&kmsg.OffsetCommitRequest{
		Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "events", Partitions: beyond}},
	})
	if err != nil || answer.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("commit = %+v, %v, want success", answer, err)
	}
	has(t, varve(t, s.address, "", "read", "events", "--group", "g").err, "beyond the end", "offset 1")
	good(t, s.address, "new\n", "append", "events")
	if got := good(t, s.address, "", "read", "events", "--group", "g"); got != "new\n" {
		t.Errorf("the second run printed %q, want the new record", got)
	}
}
