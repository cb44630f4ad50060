package source

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Survey is the state of some topics at about one time.
type Survey struct {
	Cluster string  // Its id, which is never empty.
	Topics  []Topic // By name.
}

// Topic is a topic of the source.
type Topic struct {
	Name       string
	ID         [16]byte    // It is zero before Kafka 2.8.
	Partitions []Partition // By number.
	Err        error
}

// IDText returns the topic's id as Kafka's tools print it, or "" if it has none.
func (t *Topic) IDText() string {
	if t.ID == ([16]byte{}) {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(t.ID[:])
}

// Partition is a partition of the source. If Err is set, the offsets are not known.
type Partition struct {
	Number int32
	Leader int32
	Epoch  int32 // Of that leader, or -1.
	// Start is the first offset. The offsets from Stable to End wait for the end of a transaction.
	Start, Stable, End int64
	Err                error
}

// errNoAnswer is the error of a partition or a topic that a response lacks.
var errNoAnswer = errors.New("the broker has not answered for it")

// Survey returns the topics whose names are selected and that the client may describe, except Kafka's internal ones.
func (c *Cluster) Survey(ctx context.Context, selected func(topic string) bool) (Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client)
	if err != nil {
		return Survey{}, fmt.Errorf("listing the topics: %w", err)
	}
	s := Survey{Cluster: "unknown"}
	if id := metadata.ClusterID; id != nil && *id != "" {
		s.Cluster = *id
	}
	for _, t := range metadata.Topics {
		if t.Topic != nil && !t.IsInternal && selected(*t.Topic) {
			s.Topics = append(s.Topics, topicOf(t))
		}
	}
	slices.SortFunc(s.Topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	// Offsets only grow, so this order keeps Start <= Stable <= End.
	const earliest, latest = -2, -1
	const uncommitted, committed = 0, 1
	c.listOffsets(ctx, s.Topics, earliest, uncommitted, func(p *Partition, offset int64) { p.Start = offset })
	c.listOffsets(ctx, s.Topics, latest, committed, func(p *Partition, offset int64) { p.Stable = max(offset, p.Start) })
	c.listOffsets(ctx, s.Topics, latest, uncommitted, func(p *Partition, offset int64) { p.End = offset })
	return s, nil
}

func topicOf(t kmsg.MetadataResponseTopic) Topic {
	out := Topic{Name: *t.Topic, ID: t.TopicID, Err: kerr.ErrorForCode(t.ErrorCode), Partitions: make([]Partition, len(t.Partitions))}
	for i := range out.Partitions {
		out.Partitions[i] = Partition{Number: int32(i), Err: errNoAnswer}
	}
	for _, p := range t.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(out.Partitions) {
			continue
		}
		out.Partitions[p.Partition] = Partition{Number: p.Partition, Leader: p.Leader, Epoch: p.LeaderEpoch}
		if p.Leader < 0 {
			out.Partitions[p.Partition].Err = kerr.LeaderNotAvailable
		}
	}
	if len(out.Partitions) == 0 {
		out.Err = cmp.Or(out.Err, errNoAnswer)
	}
	return out
}

// listOffsets asks for one offset of each partition that has no error, and sets the error of those that do not get it.
func (c *Cluster) listOffsets(ctx context.Context, topics []Topic, timestamp int64, isolation int8, set func(*Partition, int64)) {
	type key struct {
		topic     string
		partition int32
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = isolation
	waiting := map[key]*Partition{}
	for _, t := range topics {
		asked := kmsg.ListOffsetsRequestTopic{Topic: t.Name}
		for i, p := range t.Partitions {
			if p.Err != nil {
				continue
			}
			one := kmsg.NewListOffsetsRequestTopicPartition()
			one.Partition, one.Timestamp = p.Number, timestamp
			asked.Partitions = append(asked.Partitions, one)
			waiting[key{t.Name, p.Number}] = &t.Partitions[i]
		}
		if len(asked.Partitions) > 0 {
			request.Topics = append(request.Topics, asked)
		}
	}
	if len(waiting) == 0 {
		return
	}
	failure := errNoAnswer
	for _, shard := range c.client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			failure = shard.Err
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, answer := range t.Partitions {
				p := waiting[key{t.Topic, answer.Partition}]
				if p == nil || answer.ErrorCode == 0 && answer.Offset < 0 {
					continue
				}
				delete(waiting, key{t.Topic, answer.Partition})
				p.Err = kerr.ErrorForCode(answer.ErrorCode)
				set(p, answer.Offset)
			}
		}
	}
	for _, p := range waiting {
		p.Err = failure
	}
}

// Configs are all configs of a topic, including those that it has from the brokers' defaults.
type Configs struct {
	Values map[string]string
	Err    error
}

// Configs returns an element for each topic.
func (c *Cluster) Configs(ctx context.Context, topics []string) map[string]Configs {
	all := make(map[string]Configs, len(topics))
	for some := range slices.Chunk(topics, 100) {
		asking, cancel := context.WithTimeout(ctx, requestTimeout)
		described, err := c.admin.DescribeTopicConfigs(asking, some...)
		cancel()
		for _, name := range some {
			all[name] = Configs{Err: cmp.Or(err, errNoAnswer)}
		}
		for _, topic := range described {
			configs := Configs{Values: map[string]string{}, Err: topic.Err}
			for _, config := range topic.Configs {
				if config.Value != nil {
					configs.Values[config.Key] = *config.Value
				}
			}
			all[topic.Name] = configs
		}
	}
	return all
}
