package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"path"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
)

// These are the defaults of Kafka's consumer.
const fetchBytes, partitionBytes, fetchWaitMillis = 50 << 20, 1 << 20, 500

func (c *client) produceKafka(ctx context.Context) error {
	request := &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: path.Base(written), Partitions: []kmsg.ProduceRequestTopicPartition{{Records: c.batch}},
	}}}
	return c.repeatKafka(ctx, request, func(r kmsg.Response) error {
		return c.count(kafkaError(r.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode))
	})
}

func (c *client) fetchKafka(ctx context.Context) error {
	stream := []string{recent, archived}[c.number%2]
	request := &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: fetchWaitMillis, MinBytes: 1, MaxBytes: fetchBytes, Topics: []kmsg.FetchRequestTopic{{
		Topic: path.Base(stream), Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: int64(c.number % storedRecords), PartitionMaxBytes: partitionBytes}},
	}}}
	return c.repeatKafka(ctx, request, func(r kmsg.Response) error {
		partition := r.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if partition.ErrorCode == 0 && len(partition.RecordBatches) == 0 {
			return sdk.ErrThrottled // The offset has records.
		}
		return c.count(kafkaError(partition.ErrorCode))
	})
}

func kafkaError(code int16) error {
	const notLeader, timedOut = 6, 7 // Clients retry these, so the broker throttles with them.
	switch code {
	case 0:
		return nil
	case notLeader, timedOut:
		return sdk.ErrThrottled
	}
	return fmt.Errorf("error code %d", code)
}

// repeatKafka sends a request again and again on one connection, until check returns an error.
func (c *client) repeatKafka(ctx context.Context, request kmsg.Request, check func(kmsg.Response) error) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.kafka)
	if err != nil {
		return throttledIfCut(err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)
	for {
		response := request.ResponseKind()
		if err := exchange(conn, frame, response); err != nil {
			return throttledIfCut(err)
		}
		if err := check(response); err != nil {
			return err
		}
	}
}

func exchange(conn net.Conn, frame []byte, response kmsg.Response) error {
	if _, err := conn.Write(frame); err != nil {
		return err
	}
	var header struct{ Size, Correlation int32 }
	if err := binary.Read(conn, binary.BigEndian, &header); err != nil {
		return err
	}
	body := make([]byte, header.Size-4)
	if _, err := io.ReadFull(conn, body); err != nil {
		return err
	}
	return response.ReadFrom(body)
}
