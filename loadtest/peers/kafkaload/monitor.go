package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/check/kafkacheck"
)

// monitor asks one broker for the group's positions until ctx ends, whether or not that broker is
// the coordinator. Every answer without an error must be current.
func (l *load) monitor(ctx context.Context, broker int) error {
	client, err := l.client(fmt.Sprint("monitor-", broker))
	if err != nil {
		return err
	}
	defer client.Close()
	topic := kmsg.OffsetFetchRequestGroupTopic{Topic: l.topic}
	for p := range int32(l.partitions) {
		topic.Partitions = append(topic.Partitions, p)
	}
	for topic.TopicID == [16]byte{} && sleep(ctx, 100*time.Millisecond) { // From version 10, the request has only the id.
		request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &l.topic}}}
		if response, err := request.RequestWith(ctx, client); err == nil && len(response.Topics) == 1 {
			topic.TopicID = response.Topics[0].TopicID
		}
	}
	for sleep(ctx, 100*time.Millisecond) {
		group := kmsg.NewOffsetFetchRequestGroup()
		group.Group, group.Topics = l.topic, []kmsg.OffsetFetchRequestGroupTopic{topic}
		request := kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{group}}
		called := l.now()
		response, err := request.RequestWith(ctx, client.SeedBrokers()[broker])
		if err == nil {
			l.observe(response, called, l.now())
		}
	}
	return nil
}

func (l *load) observe(response *kmsg.OffsetFetchResponse, called, returned time.Duration) {
	for _, g := range response.Groups {
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if g.ErrorCode == 0 && p.ErrorCode == 0 {
					l.observed(kafkacheck.Position{Partition: uint32(p.Partition), Offset: p.Offset, Called: called, Returned: returned})
				}
			}
		}
	}
}
