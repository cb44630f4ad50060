package source

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Fetched is a part of a partition's log, below its stable offset.
type Fetched struct {
	// Batches are as the broker stores them. The first may begin before the requested offset, and the last may be cut off.
	Batches []byte
	Aborted []Aborted
	Stable  int64
}

// Aborted is an aborted transaction that has records in a [Fetched].
type Aborted struct {
	Producer    int64
	FirstOffset int64
}

// Fetch reads about maxBytes from an offset on, and at least one batch if there is one. It fails if the partition
// has had another leader since the survey, so that a truncation cannot go unnoticed between two calls.
func (c *Cluster) Fetch(ctx context.Context, t *Topic, p *Partition, offset int64, maxBytes int) (Fetched, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition = p.Number
	asked.CurrentLeaderEpoch = p.Epoch
	asked.FetchOffset = offset
	asked.PartitionMaxBytes = int32(maxBytes)
	request := kmsg.NewPtrFetchRequest()
	request.ReplicaID = -1
	request.MaxBytes = int32(maxBytes)
	request.IsolationLevel = 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: t.Name, TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	response, err := request.RequestWith(ctx, c.client.Broker(int(p.Leader)))
	if err != nil {
		return Fetched{}, err
	}
	if response.ErrorCode != 0 {
		return Fetched{}, kerr.ErrorForCode(response.ErrorCode)
	}
	if len(response.Topics) == 0 || len(response.Topics[0].Partitions) == 0 { // A quota of the source has throttled the client.
		return Fetched{Stable: p.Stable}, nil
	}
	answer := response.Topics[0].Partitions[0]
	fetched := Fetched{Batches: answer.RecordBatches, Stable: answer.LastStableOffset}
	for _, a := range answer.AbortedTransactions {
		fetched.Aborted = append(fetched.Aborted, Aborted{Producer: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	return fetched, kerr.ErrorForCode(answer.ErrorCode)
}

// EpochEnd returns the offset below which the partition's log has the batches of a leader epoch and of the earlier
// ones, or -1 if the leader does not know.
func (c *Cluster) EpochEnd(ctx context.Context, t *Topic, p *Partition, epoch int32) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request := kmsg.NewPtrOffsetForLeaderEpochRequest()
	request.ReplicaID = -1
	request.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: t.Name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: p.Number, CurrentLeaderEpoch: p.Epoch, LeaderEpoch: epoch}},
	}}
	response, err := request.RequestWith(ctx, c.client.Broker(int(p.Leader)))
	if err != nil {
		return 0, err
	}
	if len(response.Topics) == 0 || len(response.Topics[0].Partitions) == 0 {
		return 0, errNoAnswer
	}
	answer := response.Topics[0].Partitions[0]
	return answer.EndOffset, kerr.ErrorForCode(answer.ErrorCode)
}
