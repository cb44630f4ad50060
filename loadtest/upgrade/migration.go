package main

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// copySample has a promoted copy of a topic, with gaps and a group, and a copy that is not promoted yet.
func copySample() sample {
	write := func(ctx context.Context, c cli, d *dataset) (err error) {
		client, err := cluster.Dial(c.servers)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, client.Close()) }()
		if err := copyWithGaps(ctx, client.Migration(), d.expand("@-moved/promoted")); err != nil {
			return err
		}
		_, err = client.Migration().Begin(ctx, &varvev1.BeginCopyRequest{Stream: d.expand("@-moved/copying"), Source: "kafka", Shards: 1})
		return err
	}
	return sample{
		features: []string{"migration"},
		write:    action{[]string{"namespace create @-moved"}, write},
		views:    []string{"read @-moved/promoted --from start", "group describe @-moved/promoted billing"},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			if d.restored { // Kafka still has the topic, and the copy may be incomplete.
				return d.run(ctx, c, lines("!stream describe @-moved/copying -> does not exist"))
			}
			return d.run(ctx, c, lines("stream describe @-moved/copying -> Kafka"))
		}},
		resume: lines("third | append @-moved/promoted", `read @-moved/promoted --group billing -> ^second\nthird\n$`),
	}
}

// topicRuleSample has a topic that follows Kafka's rules, and whose type of timestamps has changed after its first record.
func topicRuleSample() sample {
	const stream = kafkaNamespace + "/@-rules"
	configs := map[string]string{"varve.kafka.rules": "true", "message.timestamp.type": "LogAppendTime"}
	alter := func(ctx context.Context, _ cli, d *dataset) error {
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: d.expand("@-rules")}
		for name, value := range configs {
			resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		request := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
		_, err := callKafka(ctx, d.topic.address, request, func(r *kmsg.IncrementalAlterConfigsResponse) int16 { return r.Resources[0].ErrorCode })
		return err
	}
	describe := func(ctx context.Context, _ cli, d *dataset) error {
		request := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: d.expand("@-rules"),
		}}}
		response, err := callKafka(ctx, d.topic.address, request, func(r *kmsg.DescribeConfigsResponse) int16 { return r.Resources[0].ErrorCode })
		if err != nil {
			return err
		}
		got := surface{}
		for _, config := range response.Resources[0].Configs {
			if config.Value != nil {
				got[config.Name] = *config.Value
			}
		}
		return surface(configs).keptBy(got)
	}
	return sample{
		features: []string{"topic-settings"},
		single:   true,
		write:    action{[]string{"stream create " + stream, "before | append " + stream}, alter},
		views:    []string{"read " + stream},
		verify:   action{then: describe},
	}
}

// groupScopeSample has a namespace that requires group scopes, and a token with one and a token without.
func groupScopeSample() sample {
	const read = "read @-scoped/s --no-commit --group "
	issue := func(ctx context.Context, c cli, d *dataset) error {
		scoped := c.run(ctx, d.expand("token create @-scoped --scope read:@-scoped --scope group:@-scoped/billing-*"))
		unscoped := c.run(ctx, d.expand("token create @-unscoped --scope read:@-scoped --scope consume:@-scoped"))
		d.scoped, d.unscoped = strings.TrimSpace(scoped.out), strings.TrimSpace(unscoped.out)
		return errors.Join(scoped.failure(), unscoped.failure())
	}
	return sample{
		features: []string{"group-scopes"},
		single:   true,
		write:    action{[]string{"namespace create @-scoped --require-group-scopes", "stream create @-scoped/s", "s0 | append @-scoped/s"}, issue},
		views:    []string{"namespace describe @-scoped", "token describe @-scoped"},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			return d.run(ctx, c, lines(read+"billing-1 --token "+d.scoped+" -> s0",
				"!"+read+"shipping --token "+d.scoped+" -> group", "!"+read+"billing-1 --token "+d.unscoped+" -> group"))
		}},
	}
}

// copyWithGaps leaves gaps before, between and after two records, and a group between them.
func copyWithGaps(ctx context.Context, m sdk.Migration, stream string) error {
	const start, position, end = 10, 15, 30
	var batches []byte
	for i, value := range []string{"first", "second"} {
		one, err := new(batch.Codec).Encode([]batch.Record{{Value: []byte(value), Time: 1}}, batch.None, batch.NoProducer())
		if err != nil {
			return err
		}
		batch.SetBase(one, int64(start+2+10*i), -1)
		batches = append(batches, one...)
	}
	if _, err := m.Begin(ctx, &varvev1.BeginCopyRequest{Stream: stream, Source: "kafka", Shards: 1}); err != nil {
		return err
	}
	if _, err := m.Append(ctx, &varvev1.AppendCopyRequest{Stream: stream, StartOffset: start, NextOffset: end, Batches: batches}); err != nil {
		return err
	}
	_, err := m.Promote(ctx, &varvev1.PromoteCopyRequest{Stream: stream, Shards: []*varvev1.PartitionEnd{{
		StartOffset: start, NextOffset: end, Positions: []*varvev1.CopiedPosition{{Group: "billing", Offset: position}},
	}}})
	return err
}
