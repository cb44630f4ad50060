//go:build cost

package cost_test

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// produce appends a batch to the stream with acks=all.
func produce(conn *nodetest.KafkaConn, data []byte) error {
	response, err := conn.Do(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: data}},
	}}})
	if err != nil {
		return err
	}
	if code := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		return fmt.Errorf("error code of Produce = %d, want 0", code)
	}
	return nil
}

// fetch reads the stream from one offset to another, with the default limits of Kafka's consumer.
func fetch(conn *nodetest.KafkaConn, from, to int64) error {
	for next := from; next < to; {
		response, err := conn.Do(&kmsg.FetchRequest{
			Version: 11, ReplicaID: -1, SessionEpoch: -1, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20,
			Topics: []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{
				FetchOffset: next, CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20,
			}}}},
		})
		if err != nil {
			return err
		}
		partition := response.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if partition.ErrorCode != 0 {
			return fmt.Errorf("error code of Fetch at offset %d = %d, want 0", next, partition.ErrorCode)
		}
		for data := partition.RecordBatches; len(data) > 0; {
			size := 12 + binary.BigEndian.Uint32(data[8:]) // The base offset and the length come first.
			info, err := batch.Check(data[:size])
			if err != nil {
				return err
			}
			next = info.BaseOffset + int64(info.Count)
			data = data[size:]
		}
	}
	return nil
}
