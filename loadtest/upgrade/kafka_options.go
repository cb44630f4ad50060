package main

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
)

// topicOptionSample has what only Kafka clients can store at level 3: a batch above 4 MiB, a topic that
// became compacted and then gained a partition, and a group that uses KIP-848.
func topicOptionSample() sample {
	const stream = kafkaNamespace + "/@-options"
	of := func(d *dataset) *topic { return &topic{address: d.topic.address, name: d.expand("@-options")} }
	return sample{
		features: []string{"stream-options"},
		single:   true,
		write: action{
			[]string{"stream create " + stream + " --max-batch-bytes 8MiB --max-record-bytes 4MiB"},
			func(ctx context.Context, _ cli, d *dataset) error { return of(d).writeOptions(ctx) },
		},
		views: []string{"stream list --prefix " + stream},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			read := c.run(ctx, d.expand("read "+stream+" --format raw"))
			return errors.Join(read.failure(), equal("bytes of the large batch", len(read.out), 2*largeValue), of(d).verifyIncremental(ctx))
		}},
	}
}

const largeValue = 2200 << 10

func (t *topic) writeOptions(ctx context.Context) error {
	record := func(key string) batch.Record {
		return batch.Record{Key: []byte(key), Value: make([]byte, largeValue), Time: 1e12}
	}
	if err := t.send(ctx, batch.Producer{ID: 1}, record("a"), record("b")); err != nil {
		return err
	}
	_, alterErr := callKafka(ctx, t.address, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: new("compact")}},
	}}}, func(r *kmsg.IncrementalAlterConfigsResponse) int16 { return r.Resources[0].ErrorCode })
	_, growErr := callKafka(ctx, t.address, &kmsg.CreatePartitionsRequest{
		TimeoutMillis: 60_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: t.name, Count: 2}},
	}, func(r *kmsg.CreatePartitionsResponse) int16 { return r.Topics[0].ErrorCode })
	return errors.Join(alterErr, growErr, t.joinIncremental(ctx, "member"))
}

// joinIncremental adds a member that uses KIP-848 to the topic's group.
func (t *topic) joinIncremental(ctx context.Context, member string) error {
	_, err := callKafka(ctx, t.address, &kmsg.ConsumerGroupHeartbeatRequest{
		Group: t.name, MemberID: member, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{t.name}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}, func(r *kmsg.ConsumerGroupHeartbeatResponse) int16 { return r.ErrorCode })
	return err
}

// verifyIncremental checks that the group exists and uses KIP-848. Its member may have expired.
func (t *topic) verifyIncremental(ctx context.Context) error {
	_, err := callKafka(ctx, t.address, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{t.name}},
		func(r *kmsg.ConsumerGroupDescribeResponse) int16 { return r.Groups[0].ErrorCode })
	return err
}
