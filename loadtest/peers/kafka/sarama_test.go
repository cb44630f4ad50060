//go:build kafka && system

package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
)

func saramaDriver(t *testing.T, bootstrap string) driver {
	brokers := []string{bootstrap}
	join := func(r request) (*member, error) { return saramaJoin(brokers, r) }
	return inProcess(t, join, func(_ context.Context, r request) (response, error) {
		if r.Op == "produce" {
			return saramaProduce(brokers, r)
		}
		client, err := sarama.NewClient(brokers, saramaConfig(r.Login))
		if err != nil {
			return response{}, err
		}
		defer func() { _ = client.Close() }()
		return saramaAdminister(client, r)
	})
}

func saramaConfig(l *login) *sarama.Config {
	config := sarama.NewConfig()
	if l != nil {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, l.tls()
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism = true, sarama.SASLMechanism(l.Mechanism)
		sasl.User, sasl.Password, sasl.TokenProvider = "any", l.Token, saramaToken(l.Token)
	}
	return config
}

type saramaToken string

func (s saramaToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(s)}, nil
}

func saramaProduce(brokers []string, r request) (got response, _ error) {
	config := saramaConfig(r.Login)
	config.Producer.Return.Successes = true // SyncProducer requires it.
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Compression = sarama.CompressionCodec(slices.Index(codecs, r.Codec))
	producer, err := sarama.NewSyncProducer(brokers, config)
	if err != nil {
		return got, err
	}
	var messages []*sarama.ProducerMessage
	for _, in := range r.Records {
		out := &sarama.ProducerMessage{Topic: r.Topic, Partition: in.Partition, Timestamp: time.UnixMilli(in.Time),
			Key: sarama.ByteEncoder(bytesOf(in.Key)), Value: sarama.ByteEncoder(bytesOf(in.Value))}
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, sarama.RecordHeader{Key: []byte(h[0]), Value: []byte(h[1])})
		}
		messages = append(messages, out)
	}
	err = producer.SendMessages(messages)
	if failed, ok := errors.AsType[sarama.ProducerErrors](err); ok {
		err = failed[0] // The message of the list has only a count.
	}
	for _, out := range messages {
		got.Offsets = append(got.Offsets, out.Offset)
	}
	return got, errors.Join(err, producer.Close())
}

func saramaJoin(brokers []string, r request) (*member, error) {
	config := saramaConfig(r.Login)
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup(brokers, r.Group, config)
	if err != nil {
		return nil, err
	}
	m := &member{}
	ctx, cancel := context.WithCancel(context.Background())
	var consuming sync.WaitGroup
	consuming.Go(func() {
		for ctx.Err() == nil { // Consume returns at each rebalance.
			if err := group.Consume(ctx, []string{r.Topic}, saramaHandler{m, r.Topic}); err != nil {
				m.fail(err)
				return
			}
		}
	})
	m.leave = func() error {
		cancel()
		consuming.Wait()
		return group.Close()
	}
	return m, nil
}

type saramaHandler struct {
	member *member
	topic  string
}

func (h saramaHandler) Setup(s sarama.ConsumerGroupSession) error {
	h.member.assign(s.Claims()[h.topic])
	return nil
}

func (h saramaHandler) Cleanup(s sarama.ConsumerGroupSession) error {
	h.member.revoke(s.Claims()[h.topic])
	return nil
}

func (h saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for in := range claim.Messages() {
		out := record{Partition: in.Partition, Offset: in.Offset, Key: textOf(in.Key), Value: textOf(in.Value), Time: in.Timestamp.UnixMilli()}
		for _, f := range in.Headers {
			out.Headers = append(out.Headers, header{string(f.Key), string(f.Value)})
		}
		h.member.add(out)
		s.MarkMessage(in, "")
	}
	return nil
}

func saramaAdminister(client sarama.Client, r request) (got response, _ error) {
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return got, err
	}
	switch r.Op {
	case "seek":
		offset, err := client.GetOffset(r.Topic, r.Partition, r.Time)
		return response{Offsets: []int64{offset}}, err
	case "create":
		return got, admin.CreateTopic(r.Topic, &sarama.TopicDetail{NumPartitions: r.Count, ReplicationFactor: -1, ConfigEntries: map[string]*string{"retention.ms": &r.Retention}}, false)
	case "describe":
		topics, err := admin.ListTopics()
		if retention := topics[r.Topic].ConfigEntries["retention.ms"]; retention != nil {
			got.Retention = *retention
		}
		got.Count = topics[r.Topic].NumPartitions
		return got, err
	case "configure":
		return got, admin.IncrementalAlterConfig(sarama.TopicResource, r.Topic, map[string]sarama.IncrementalAlterConfigsEntry{"retention.ms": {Value: &r.Retention}}, false)
	case "grow":
		return got, admin.CreatePartitions(r.Topic, r.Count, nil, false)
	case "trim":
		return got, admin.DeleteRecords(r.Topic, map[int32]int64{r.Partition: r.Offset})
	case "delete":
		return got, admin.DeleteTopic(r.Topic)
	case "topics":
		got.Names, err = client.Topics()
		return got, err
	case "groups":
		groups, err := admin.ListConsumerGroups()
		return response{Names: slices.Collect(maps.Keys(groups))}, err
	case "positions":
		offsets, err := admin.ListConsumerGroupOffsets(r.Group, nil)
		if err != nil {
			return got, err
		}
		got.Offsets = slices.Repeat([]int64{-1}, int(r.Count))
		for p := range r.Count {
			if block := offsets.GetBlock(r.Topic, p); block != nil {
				got.Offsets[p] = block.Offset
			}
		}
		return got, nil
	case "delete-group":
		return got, admin.DeleteConsumerGroup(r.Group)
	}
	return got, fmt.Errorf("unknown operation %q", r.Op)
}
