package nodetest

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// KafkaConn is a client's connection in the Kafka protocol. One goroutine uses it at a time.
type KafkaConn struct {
	net.Conn
	lastID int32
}

// DialKafka connects to the broker's Kafka listener. The connection is closed when the test ends.
func (n *Node) DialKafka() *KafkaConn {
	c := n.cluster
	c.T.Helper()
	conn, err := c.Dial(c.Context(), "tcp", n.KafkaAddress)
	if err != nil {
		c.T.Fatalf("connecting to the Kafka listener of broker %s: %v", n.ID, err)
	}
	return &KafkaConn{Conn: conn}
}

// Do sends a request in the version that it has, and returns the response.
func (c *KafkaConn) Do(request kmsg.Request) (kmsg.Response, error) {
	id, err := c.Send(request)
	if err != nil {
		return nil, err
	}
	frame, err := c.ReadFrame()
	if err != nil {
		return nil, err
	}
	return DecodeKafka(request, id, frame)
}

// Send writes a request and returns its correlation id.
func (c *KafkaConn) Send(request kmsg.Request) (id int32, err error) {
	c.lastID++
	_, err = c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, request, c.lastID))
	return c.lastID, err
}

// ReadFrame returns the next response without its length. It may run at the same time as Send.
func (c *KafkaConn) ReadFrame() ([]byte, error) {
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(c, frame)
	return frame, err
}

// DecodeKafka decodes the response to a request that was sent with a correlation id.
func DecodeKafka(request kmsg.Request, id int32, frame []byte) (kmsg.Response, error) {
	name := kmsg.NameForKey(request.Key())
	if got := int32(binary.BigEndian.Uint32(frame)); got != id {
		return nil, fmt.Errorf("correlation id of the response to %s = %d, want %d", name, got, id)
	}
	response, body := request.ResponseKind(), frame[4:]
	if response.IsFlexible() && kmsg.Key(response.Key()) != kmsg.ApiVersions {
		body = body[1:] // The header's tagged fields.
	}
	if err := response.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("decoding the response to %s: %w", name, err)
	}
	return response, nil
}

// Produce sends one batch over Kafka's protocol, and returns the error code.
func (n *Node) Produce(topic string, partition int32, data []byte) int16 {
	n.cluster.T.Helper()
	response, err := n.DialKafka().Do(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 20000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: data}},
	}}})
	n.cluster.Must(err)
	return response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
}
