//go:build kafka && system

package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each method in this file sends one request of the script, and returns the response as text.

const requestTimeout = 30000

func (s *script) create(topic string, partitions int32, configs ...string) string {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}
	for c := range slices.Chunk(configs, 2) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c[0], Value: &c[1]})
	}
	r := send[*kmsg.CreateTopicsResponse](s, &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: requestTimeout, Topics: []kmsg.CreateTopicsRequestTopic{t}}).Topics[0]
	return fmt.Sprintf("%s, %d partitions, %d replicas", codeName(r.ErrorCode), r.NumPartitions, r.ReplicationFactor)
}

func (s *script) metadata(topic string) string {
	r := send[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
	t := r.Topics[0]
	text := fmt.Sprintf("%s, has id %t", codeName(t.ErrorCode), t.TopicID != [16]byte{})
	for _, p := range t.Partitions {
		text += fmt.Sprintf(", [%s, led here %t, %d replicas, %d in sync]", codeName(p.ErrorCode), p.Leader == r.Brokers[0].NodeID, len(p.Replicas), len(p.ISR))
	}
	return text
}

func (s *script) config(topic, key string) string {
	r := send[*kmsg.DescribeConfigsResponse](s, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{key}}}}).Resources[0]
	text := codeName(r.ErrorCode)
	for _, c := range r.Configs {
		text += fmt.Sprintf(", %s=%s from %s", c.Name, bytesOf(c.Value), c.Source)
	}
	return text
}

func (s *script) grow(topic string, count int32) string {
	return codeName(send[*kmsg.CreatePartitionsResponse](s, &kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: requestTimeout,
		Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}}).Topics[0].ErrorCode)
}

func (s *script) trim(topic string, before int64) string {
	p := send[*kmsg.DeleteRecordsResponse](s, &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: requestTimeout, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}}}}).Topics[0].Partitions[0]
	return fmt.Sprintf("%s, start %d", codeName(p.ErrorCode), p.LowWatermark)
}

func (s *script) delete(topic string) string {
	return codeName(send[*kmsg.DeleteTopicsResponse](s, &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: requestTimeout,
		Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}}).Topics[0].ErrorCode)
}

func (s *script) produce(topic string, partition int32, acks int16, batch []byte) string {
	p := send[*kmsg.ProduceResponse](s, &kmsg.ProduceRequest{Version: 12, Acks: acks, TimeoutMillis: requestTimeout, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}}}}).Topics[0].Partitions[0]
	return fmt.Sprintf("%s, offset %d", codeName(p.ErrorCode), p.BaseOffset)
}

func (s *script) fetch(topic string, partition int32, offset int64, limit int32) string {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, limit
	request := kmsg.NewPtrFetchRequest()
	request.Version, request.MaxWaitMillis, request.MinBytes, request.SessionEpoch = 12, 500, 1, -1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	p := send[*kmsg.FetchResponse](s, request).Topics[0].Partitions[0]
	text := fmt.Sprintf("%s, start %d, end %d, stable %d, null %t", codeName(p.ErrorCode), p.LogStartOffset, p.HighWatermark, p.LastStableOffset, p.RecordBatches == nil)
	for rest := p.RecordBatches; len(rest) > 0; {
		var b kmsg.RecordBatch
		check(s.t, b.ReadFrom(rest))
		text += fmt.Sprintf(", [offset %d, attributes %d, time %+d to %+d, records %x]", b.FirstOffset, b.Attributes, b.FirstTimestamp-s.start, b.MaxTimestamp-s.start, b.Records)
		rest = rest[12+b.Length:]
	}
	return text
}

func (s *script) list(topic string, partition int32, time int64) string {
	p := send[*kmsg.ListOffsetsResponse](s, &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: time}}}}}).Topics[0].Partitions[0]
	if p.Timestamp >= 0 {
		p.Timestamp -= s.start
	}
	return fmt.Sprintf("%s, offset %d, time %d", codeName(p.ErrorCode), p.Offset, p.Timestamp)
}

func (s *script) commit(group, member string, generation int32, topic string, offset int64, metadata string) string {
	return codeName(send[*kmsg.OffsetCommitResponse](s, &kmsg.OffsetCommitRequest{Version: 8, Group: group, MemberID: member, Generation: generation, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: 7, Metadata: &metadata}}}}}).Topics[0].Partitions[0].ErrorCode)
}

func (s *script) position(group, topic string) string {
	r := send[*kmsg.OffsetFetchResponse](s, &kmsg.OffsetFetchRequest{Version: 7, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}})
	if r.ErrorCode != 0 {
		return codeName(r.ErrorCode)
	}
	p := r.Topics[0].Partitions[0]
	return fmt.Sprintf("%s, offset %d, epoch %d, metadata %q", codeName(p.ErrorCode), p.Offset, p.LeaderEpoch, bytesOf(p.Metadata))
}

func (s *script) describeGroup(group string) string {
	g := send[*kmsg.DescribeGroupsResponse](s, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}}).Groups[0]
	text := fmt.Sprintf("%s, %s, type %q, protocol %q", codeName(g.ErrorCode), g.State, g.ProtocolType, g.Protocol)
	for _, m := range g.Members {
		text += fmt.Sprintf(", [%s at %s, %q, %q]", m.ClientID, m.ClientHost, m.ProtocolMetadata, m.MemberAssignment)
	}
	return text
}

func (s *script) deleteGroup(group string) string {
	return codeName(send[*kmsg.DeleteGroupsResponse](s, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{group}}).Groups[0].ErrorCode)
}

func (s *script) alter(topic, key, value string) string {
	return codeName(send[*kmsg.IncrementalAlterConfigsResponse](s, &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}}).Resources[0].ErrorCode)
}

func (s *script) forget(group, topic string) string {
	r := send[*kmsg.OffsetDeleteResponse](s, &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}})
	if r.ErrorCode != 0 {
		return codeName(r.ErrorCode)
	}
	return codeName(r.Topics[0].Partitions[0].ErrorCode)
}
