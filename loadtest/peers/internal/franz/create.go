package franz

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/driver"
	"github.com/varve-io/varve/sdk/batch"
)

// CreateWritten creates a topic, and returns when its first partition has acknowledged a record. It sends
// single requests, because franz-go's producer would ask for the metadata of all earlier topics again.
func (c *client) CreateWritten(ctx context.Context, s driver.Stream, value []byte) error {
	var codec batch.Codec
	records, err := codec.Encode([]batch.Record{{Value: value, Time: time.Now().UnixMilli()}}, batch.None, batch.NoProducer())
	if err == nil {
		err = c.createTopic(ctx, s)
	}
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
