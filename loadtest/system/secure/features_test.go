//go:build system && linux

package secure

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// useFeatures leaves a group, a Kafka group, a queue with a dead letter, a table and an open transaction
// for the next recipe. Most of them have shards in internal streams.
func (o *operator) useFeatures() {
	o.uses++
	o.shell(o.withStream(`varve stream create $s; seq 3 | varve append $s
		varve consume $s --group readers -n 1
		varve queue work $s --group workers --max-attempts 1 --limit 2 --exec 'test $(cat) = 1'
		varve kv create $s-table; varve kv add $s-table n 7`))
	o.askCoordinator(&kmsg.OffsetCommitRequest{Version: 2, Group: "kafka", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: o.topic(), Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2}},
	}}}, func(r kmsg.Response) bool {
		return r.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
	})
	if c := o.client(); o.transact(c, "open", c.Close) == nil {
		o.Fatal("a closed client has committed its transaction")
	}
}

// checkFeatures continues what useFeatures has left.
func (o *operator) checkFeatures() {
	o.Helper()
	check(o, o.transact(o.client(), "committed", func() error { return nil }))
	for command, want := range map[string]string{
		"varve read $s --from start --follow -n 4": "1\n2\n3\ncommitted\n",
		"varve consume $s --group readers -n 1":    "2\n",
		"varve queue dead list $s --group workers": `"2"`,
		"varve kv add $s-table n 1":                "8\n",
	} {
		o.expect(o.withStream(command), want)
	}
	o.askCoordinator(&kmsg.OffsetFetchRequest{Version: 1, Group: "kafka", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: o.topic(), Partitions: []int32{0}}}},
		func(r kmsg.Response) bool { return r.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset == 2 })
}

func (o *operator) topic() string { return fmt.Sprint("features-", o.uses) }

func (o *operator) withStream(script string) string { return "s=shop/" + o.topic() + "; " + script }

// transact aborts the open transaction, and appends a value in a new one.
func (o *operator) transact(c *sdk.Client, value string, beforeCommit func() error) error {
	ctx, cancel := context.WithTimeout(o.Context(), 2*cluster.Patience)
	defer cancel()
	return c.Transact(ctx, func(tx *sdk.Tx) error {
		check(o, tx.Append(ctx, "shop/"+o.topic(), sdk.Record{Value: []byte(value)}))
		return beforeCommit()
	}, sdk.TransactOptions{ID: "features", Timeout: 15 * time.Minute})
}

func (m *machines) kafkaAddress(name string) string { return m.subnet + name[1:] + ":9092" }

// askCoordinator sends a Kafka request to one broker after the other, until an answer is the expected one.
func (o *operator) askCoordinator(request kmsg.Request, expected func(kmsg.Response) bool) {
	o.Helper()
	var response kmsg.Response
	for deadline := time.Now().Add(cluster.Patience); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		for _, name := range o.names() {
			conn := must(o, func() (*tls.Conn, error) { return tls.Dial("tcp", o.kafkaAddress(name), o.trust()) })
			check(o, conn.SetDeadline(deadline))
			o.callKafka(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
			o.callKafka(conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00any\x00" + o.token)})
			o.callKafka(conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: "kafka"})
			response = o.callKafka(conn, request)
			check(o, conn.Close())
			if expected(response) {
				return
			}
		}
	}
	o.Fatalf("no broker gave the expected answer to %+v; the last was %+v", request, response)
}

func (o *operator) callKafka(conn net.Conn, request kmsg.Request) kmsg.Response {
	must(o, func() (int, error) { return conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)) })
	var header struct{ Size, Correlation uint32 }
	check(o, binary.Read(conn, binary.BigEndian, &header))
	body, response := make([]byte, header.Size-4), request.ResponseKind()
	must(o, func() (int, error) { return io.ReadFull(conn, body) })
	check(o, response.ReadFrom(body))
	return response
}
