package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
)

// maxFetchWait bounds the time for which a waiting Fetch holds memory.
const maxFetchWait = time.Minute

// readCodes is the mapping for consumers. Java's poll throws on a timeout, and retries NOT_LEADER.
var readCodes = codes{
	api.ClassTimeout:   CodeNotLeaderOrFollower,
	api.ClassCanceled:  CodeNotLeaderOrFollower,
	api.ClassConflict:  CodeNotLeaderOrFollower,
	api.ClassThrottled: CodeNotLeaderOrFollower,
	api.ClassExhausted: CodeNotLeaderOrFollower,
}

// readCode returns the code for a partition of Fetch, ListOffsets or OffsetForLeaderEpoch.
func (c *call) readCode(err error) int16 {
	code := c.code(err, readCodes)
	switch {
	case errors.Is(err, api.ErrLineageEnded):
		return CodeFencedLeaderEpoch
	case errors.Is(err, api.ErrEpochAhead):
		return CodeUnknownLeaderEpoch
	case code == CodeInvalidTopic:
		return CodeUnknownTopicOrPartition
	}
	return code
}

// connFetcher keeps a connection's places in its partitions from one Fetch to the next.
type connFetcher struct{ *api.Fetcher }

func (f connFetcher) close() { f.Close() }

func (s *Server) fetch(ctx context.Context, c *call, r *kmsg.FetchRequest) kmsg.Response {
	out := kmsg.NewPtrFetchResponse()
	if r.SessionEpoch != 0 && r.SessionEpoch != -1 { // The session id 0 of each response declines a session.
		out.ErrorCode = CodeFetchSessionIDNotFound
		return out
	}
	request := api.FetchRequest{
		Namespace: c.namespace, Zone: r.Rack, MinBytes: int(r.MinBytes), MaxBytes: int(r.MaxBytes),
		Wait:    min(time.Duration(r.MaxWaitMillis)*time.Millisecond, maxFetchWait),
		Reserve: func(n int) bool { return c.reserve(2 * int64(n)) }, // Buffers have spare capacity, and small ones are copied.
		Buffers: s.opts.Buffers,
	}
	if gathers(c.conn.socket) {
		request.Lend = func(n, held int) bool { return held <= 2*n || c.reserveSpare(int64(held-2*n)) }
	}
	invalid := make([]error, len(r.Topics))
	for i, t := range r.Topics {
		if _, invalid[i] = c.streamName(t.Topic); invalid[i] != nil {
			request.Wait = 0
			continue
		}
		for _, p := range t.Partitions {
			// A negative partition or offset becomes one that is too large.
			request.Shards = append(request.Shards, api.FetchShard{
				Stream: t.Topic, Shard: uint32(p.Partition), Offset: meta.Offset(p.FetchOffset),
				MaxBytes: int(p.PartitionMaxBytes), Believed: meta.LeaderEpoch(p.CurrentLeaderEpoch),
			})
		}
	}
	fetcher := attached(c, func(context.Context) connFetcher {
		return connFetcher{s.api.NewFetcher(api.FetcherOptions{Memory: &s.memory, MemoryLimit: s.opts.MemoryLimit, Contain: c.conn.contain})}
	})
	result := fetcher.Fetch(ctx, c.principal, request)
	c.slowDown(result.Throttle)
	c.fetched, c.lent = result, lentBatches{}

	shards := result.Shards
	for i, t := range r.Topics {
		topic := kmsg.FetchResponseTopic{Topic: t.Topic, Partitions: make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))}
		for k, p := range t.Partitions {
			shard := api.FetchedShard{Err: invalid[i]}
			if invalid[i] == nil {
				shard, shards = shards[0], shards[1:]
			}
			topic.Partitions[k] = fetchedPartition(c, r, p.Partition, &shard)
			if len(shard.Lent) > 0 {
				c.lent[&topic.Partitions[k]] = shard.Lent
			}
			s.prefer(&topic.Partitions[k], shard.Preferred)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// prefer sends the client to another replica, if that serves Kafka clients. This replaces an error, after
// which some clients would ask the same follower again for as long as the leader stays the same.
func (s *Server) prefer(p *kmsg.FetchResponseTopicPartition, replica meta.BrokerID) {
	if replica == "" {
		return
	}
	if e, ok := s.endpoint(replica); ok {
		p.ErrorCode, p.PreferredReadReplica = 0, e.id
	}
}

func fetchedPartition(c *call, r *kmsg.FetchRequest, partition int32, shard *api.FetchedShard) kmsg.FetchResponseTopicPartition {
	out := kmsg.NewFetchResponseTopicPartition()
	out.Partition, out.HighWatermark, out.RecordBatches = partition, -1, []byte{} // Some clients cannot parse null records.
	if out.ErrorCode = c.readCode(shard.Err); out.ErrorCode == CodeKafkaStorageError && r.Version < 6 {
		out.ErrorCode = CodeNotLeaderOrFollower // These clients do not know the other code.
	}
	if shard.Err != nil {
		return out
	}
	out.HighWatermark, out.LastStableOffset = int64(shard.Tail), int64(shard.Tail)
	if shard.StartKnown {
		out.LogStartOffset = int64(shard.Start)
	}
	if r.IsolationLevel != 0 {
		out.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	switch {
	case len(shard.Batches) > 0:
		out.RecordBatches = shard.Batches
	case shard.GapEnd > 0:
		out.RecordBatches = emptyBatch(shard.GapEnd-1, shard.LeaderEpoch())
	}
	return out
}

// emptyBatch returns a batch without records that covers one offset. It moves a consumer over the
// records that compaction has removed from the end of a partition.
func emptyBatch(offset meta.Offset, epoch meta.LeaderEpoch) []byte {
	const lengthEnd, checksumAt = 12, 17
	b := (&kmsg.RecordBatch{
		FirstOffset: int64(offset), Length: batch.HeaderSize - lengthEnd, PartitionLeaderEpoch: int32(epoch), Magic: 2,
		FirstTimestamp: -1, MaxTimestamp: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[checksumAt:], crc.Sum(b[checksumAt+4:]))
	return b
}
