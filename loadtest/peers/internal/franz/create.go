package franz

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// CreateWritten creates a topic, and returns when its first partition has acknowledged a record. It sends
// single requests, because franz-go's producer would ask for the metadata of all earlier topics again.
func (c *client) CreateWritten(ctx context.Context, s driver.Stream, value []byte) error {
	records, err := batchOf(value), c.createTopic(ctx, s)
	if err == nil {
		_, err = poll(ctx, func() (any, error) { return nil, c.produceOnce(ctx, s.Name, records) })
	}
	return err
}

func (c *client) produceOnce(ctx context.Context, topic string, records []byte) error {
	lookup := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	metadata, err := lookup.RequestWith(ctx, c.kgo)
	if err != nil {
		return err
	}
	t := &metadata.Topics[0]
	if len(t.Partitions) == 0 || t.Partitions[0].Leader < 0 {
		return cmp.Or(kerr.ErrorForCode(t.ErrorCode), fmt.Errorf("topic %s has no leader", topic))
	}
	request := kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: t.TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: t.Partitions[0].Partition, Records: records}},
	}}}
	response, err := request.RequestWith(ctx, c.kgo.Broker(int(t.Partitions[0].Leader)))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// batchOf encodes a batch with one record.
func batchOf(value []byte) []byte {
	const lengthAt, checksumAt = 8, 17
	record, now := kmsg.Record{Value: value}, time.Now().UnixMilli()
	record.Length = int32(len(record.AppendTo(nil)) - 1) // A length of 0 takes one byte.
	b := (&kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthAt-4))
	binary.BigEndian.PutUint32(b[checksumAt:], crc32.Checksum(b[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
