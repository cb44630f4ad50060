package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk/batch"
)

// kafkaNamespace holds the topics.
const kafkaNamespace = "topics"

// callKafka repeats a request until code finds no error in the response. The broker must be the only
// one, because no leader is looked up.
func callKafka[R kmsg.Response](ctx context.Context, address string, request kmsg.Request, code func(R) int16) (response R, err error) {
	err = eventually(ctx, func() error {
		response = request.ResponseKind().(R)
		if err := withKafka(address, func(conn net.Conn) error { return exchange(conn, request, response) }); err != nil {
			return err
		}
		if code := code(response); code != 0 {
			return fmt.Errorf("error code %d, want 0", code)
		}
		return nil
	})
	if err != nil {
		err = fmt.Errorf("%s: %w", kmsg.NameForKey(request.Key()), err)
	}
	return response, err
}

func withKafka(address string, use func(net.Conn) error) (err error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if err := conn.SetDeadline(time.Now().Add(cluster.Patience)); err != nil {
		return err
	}
	return use(conn)
}

func exchange(conn net.Conn, request kmsg.Request, response kmsg.Response) error {
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		return err
	}
	var header struct{ Size, Correlation int32 }
	if err := binary.Read(conn, binary.BigEndian, &header); err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(conn, int64(header.Size)-4))
	if response.IsFlexible() && len(body) > 0 {
		body = body[1:] // The header ends with an empty list of tags.
	}
	return errors.Join(err, response.ReadFrom(body))
}

// topic is a Kafka topic with an idempotent producer, and a group of the same name with one member.
type topic struct {
	address, name string
	producer      batch.Producer
	member        string
	generation    int32
}

const (
	topicConfig, topicConfigValue = "min.insync.replicas", "7" // Only topics have this setting.
	// The position lies beyond the tail, which only Kafka allows.
	topicPosition, topicMetadata = 9, "note"
)

func (t *topic) write(ctx context.Context) error {
	_, err := callKafka(ctx, t.address, &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: t.name, NumPartitions: 2, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: topicConfig, Value: new(topicConfigValue)}},
	}}}, func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode })
	if err != nil {
		return err
	}
	id, err := callKafka(ctx, t.address, &kmsg.InitProducerIDRequest{}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	t.producer = batch.Producer{ID: id.ProducerID, Epoch: id.ProducerEpoch}
	if err := errors.Join(t.produce(ctx, 0), t.produce(ctx, 1), t.join(ctx)); err != nil {
		return err
	}
	_, err = callKafka(ctx, t.address, &kmsg.OffsetCommitRequest{
		Version: 5, Group: t.name, MemberID: t.member, Generation: t.generation,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: t.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: topicPosition, Metadata: new(topicMetadata)}},
		}},
	}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}

// produce sends the producer's batch of a sequence number. It must have that offset, also if it was sent before.
func (t *topic) produce(ctx context.Context, sequence int32) error {
	producer := t.producer
	producer.Sequence = sequence
	return t.send(ctx, producer, batch.Record{Value: fmt.Append(nil, "k", sequence), Time: 1e12})
}

// send appends a batch to partition 0. Its offset must be its sequence number.
func (t *topic) send(ctx context.Context, producer batch.Producer, records ...batch.Record) error {
	var b batch.Builder
	for i := range records {
		if err := b.Add(&records[i]); err != nil {
			return err
		}
	}
	data, err := new(batch.Codec).SealLarge(&b, batch.None, producer)
	if err != nil {
		return err
	}
	r, err := callKafka(ctx, t.address, &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: t.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: data}},
	}}}, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err != nil {
		return err
	}
	return equal("offset of a Kafka batch", r.Topics[0].Partitions[0].BaseOffset, int64(producer.Sequence))
}

func (t *topic) join(ctx context.Context) error {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{t.name}}
	joined, err := callKafka(ctx, t.address, &kmsg.JoinGroupRequest{
		Version: 3, Group: t.name, SessionTimeoutMillis: 1_800_000, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}, func(r *kmsg.JoinGroupResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	t.member, t.generation = joined.MemberID, joined.Generation
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: t.name, Partitions: []int32{0, 1}}}}
	_, err = callKafka(ctx, t.address, &kmsg.SyncGroupRequest{
		Group: t.name, MemberID: t.member, Generation: t.generation,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: t.member, MemberAssignment: assignment.AppendTo(nil)}},
	}, func(r *kmsg.SyncGroupResponse) int16 { return r.ErrorCode })
	return err
}

// verify checks the config, the position and the producer, and the member unless a restore has dropped it.
func (t *topic) verify(ctx context.Context, restored bool) error {
	configs, err := callKafka(ctx, t.address, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name, ConfigNames: []string{topicConfig},
	}}}, func(r *kmsg.DescribeConfigsResponse) int16 { return r.Resources[0].ErrorCode })
	if err != nil {
		return err
	}
	positions, err := callKafka(ctx, t.address, &kmsg.OffsetFetchRequest{
		Version: 1, Group: t.name, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: t.name, Partitions: []int32{0}}},
	}, func(r *kmsg.OffsetFetchResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err != nil {
		return err
	}
	if !restored {
		_, err = callKafka(ctx, t.address, &kmsg.HeartbeatRequest{Group: t.name, MemberID: t.member, Generation: t.generation},
			func(r *kmsg.HeartbeatResponse) int16 { return r.ErrorCode })
	}
	config, position := configs.Resources[0].Configs, positions.Topics[0].Partitions[0]
	if len(config) != 1 || config[0].Value == nil || position.Metadata == nil {
		return fmt.Errorf("topic %s has configs %+v and position %+v, want one config and metadata", t.name, config, position)
	}
	return errors.Join(err, t.produce(ctx, 1),
		equal(topicConfig, *config[0].Value, topicConfigValue),
		equal("position of the Kafka group", position.Offset, topicPosition),
		equal("metadata of that position", *position.Metadata, topicMetadata))
}
