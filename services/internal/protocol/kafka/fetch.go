package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// maxFetchWait bounds the time for which a waiting Fetch holds memory.
const maxFetchWait = time.Minute

// fetchByID is the first version of Fetch that has the ids of topics instead of their names.
const fetchByID = 13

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
	case errors.Is(err, recordapi.ErrLineageEnded):
		return CodeFencedLeaderEpoch
	case errors.Is(err, recordapi.ErrEpochAhead):
		return CodeUnknownLeaderEpoch
	case errors.Is(err, recordapi.ErrOtherHistory):
		return CodeInconsistentClusterID
	case code == CodeInvalidTopic:
		return CodeUnknownTopicOrPartition
	}
	return code
}

// connFetcher keeps a connection's places in its partitions from one Fetch to the next.
type connFetcher struct{ *recordapi.Fetcher }

func (f connFetcher) close() { f.Close() }

func (s *Server) fetch(ctx context.Context, c *call, r *kmsg.FetchRequest) kmsg.Response {
	session := attached(c, func(context.Context) *fetchSession { return &fetchSession{server: s} })
	wanted, code := session.begin(ctx, c, r)
	if code != CodeNone {
		return &kmsg.FetchResponse{ErrorCode: code}
	}
	request := recordapi.FetchRequest{
		Namespace: c.namespace, Zone: r.Rack, MinBytes: int(r.MinBytes), MaxBytes: int(r.MaxBytes), Uncommitted: r.IsolationLevel == 0,
		Wait: min(time.Duration(r.MaxWaitMillis)*time.Millisecond, maxFetchWait),
		// Buffers have spare capacity, and small ones are copied. A batch that a request could hold must still fit.
		Reserve: func(n int) bool { return c.reserve(int64(n) + min(int64(n), s.opts.MemoryLimit/4)) },
		Buffers: s.opts.Buffers,
		Lend:    func(n, held int) bool { return held <= 2*n || c.reserveSpare(int64(held-2*n)) },
	}
	request.Shards = make([]recordapi.FetchShard, 0, len(wanted))
	for _, p := range wanted {
		if p.ref.err != nil {
			request.Wait = 0
			continue
		}
		// A negative partition or offset becomes one that is too large.
		request.Shards = append(request.Shards, recordapi.FetchShard{
			Stream: p.ref.name.Name, Incarnation: p.ref.incarnation, Shard: uint32(p.partition), Offset: meta.Offset(p.offset),
			MaxBytes: int(p.maxBytes), Believed: meta.LeaderEpoch(p.believed),
		})
	}
	fetcher := attached(c, func(context.Context) connFetcher {
		return connFetcher{s.api.NewFetcher(recordapi.FetcherOptions{Memory: &s.memory, MemoryLimit: s.opts.MemoryLimit, Contain: c.conn.contain})}
	})
	result := fetcher.Fetch(ctx, c.caller, request)
	c.slowDown(result.Throttle)
	c.fetched, c.lent = result, lentBatches{}

	return &kmsg.FetchResponse{SessionID: session.id, Topics: s.fetchedTopics(c, r, wanted)}
}

// fetchedTopics returns the results that the client does not know yet.
func (s *Server) fetchedTopics(c *call, r *kmsg.FetchRequest, wanted []*wantedPartition) (topics []kmsg.FetchResponseTopic) {
	shards := c.fetched.Shards
	var lent []recordapi.Splices // For each partition of the response.
	for _, p := range wanted {
		shard := recordapi.FetchedShard{Err: p.ref.err}
		if p.ref.err == nil {
			shard, shards = shards[0], shards[1:]
		}
		partition := fetchedPartition(c, r, p, &shard)
		s.prefer(&partition, shard.Preferred)
		if !p.tell(&partition) {
			continue
		}
		if n := len(topics); n == 0 || topics[n-1].Topic != p.ref.name.Name || topics[n-1].TopicID != p.ref.id {
			topics = append(topics, kmsg.FetchResponseTopic{Topic: p.ref.name.Name, TopicID: p.ref.id})
		}
		last := &topics[len(topics)-1]
		last.Partitions, lent = append(last.Partitions, partition), append(lent, shard.Lent)
	}
	for _, t := range topics {
		for i := range t.Partitions {
			if len(lent[i]) > 0 {
				c.lent[&t.Partitions[i]] = lent[i]
			}
		}
		lent = lent[len(t.Partitions):]
	}
	return topics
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

func fetchedPartition(c *call, r *kmsg.FetchRequest, p *wantedPartition, shard *recordapi.FetchedShard) kmsg.FetchResponseTopicPartition {
	out := kmsg.NewFetchResponseTopicPartition()
	out.Partition, out.HighWatermark, out.RecordBatches = p.partition, -1, []byte{} // Some clients cannot parse null records.
	if out.ErrorCode = p.ref.code(c.readCode(shard.Err), shard.Err); out.ErrorCode == CodeKafkaStorageError && r.Version < 6 {
		out.ErrorCode = CodeNotLeaderOrFollower // These clients do not know the other code.
	}
	if shard.Err != nil {
		return out
	}
	out.HighWatermark, out.LastStableOffset = int64(shard.Tail), int64(shard.Stable())
	if shard.StartKnown {
		out.LogStartOffset = int64(shard.Start)
	}
	if r.IsolationLevel != 0 {
		out.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	switch {
	case len(shard.Batches) > 0:
		out.RecordBatches = shard.Batches
	case shard.Aborted:
		out.RecordBatches = abortBatch(int64(shard.GapEnd-1), shard.LeaderEpoch())
		// Some clients fail on a marker whose transaction is not listed.
		out.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: markerProducer, FirstOffset: p.offset}}
	case shard.GapEnd > 0:
		out.RecordBatches = gapBatch(p.offset, int64(shard.GapEnd), shard.LeaderEpoch())
	}
	return out
}

// gapBatch returns a batch that moves a consumer over the offsets that compaction has removed from the end
// of a partition. Some clients fail on a batch without records, so it has an empty one just below the
// requested offset, where consumers skip records.
func gapBatch(from, end int64, epoch meta.LeaderEpoch) []byte {
	gap := kmsg.RecordBatch{
		PartitionLeaderEpoch: int32(epoch), Magic: 2,
		FirstTimestamp: -1, MaxTimestamp: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}
	if from > 0 {
		gap.FirstOffset, gap.NumRecords, gap.Records = from-1, 1, (&kmsg.Record{Length: 6}).AppendTo(nil)
	}
	gap.LastOffsetDelta = int32(min(end-1-gap.FirstOffset, math.MaxInt32))
	return encodeBatch(&gap)
}

// markerProducer is the producer id of every abort marker. A marker is the only batch of its partition in a response.
const markerProducer = 0

// abortBatch returns an abort marker of no known producer, which moves a consumer past an aborted record.
func abortBatch(offset int64, epoch meta.LeaderEpoch) []byte {
	marker := kmsg.Record{Length: 16, Key: make([]byte, 4), Value: make([]byte, 6)}
	return encodeBatch(&kmsg.RecordBatch{
		FirstOffset: offset, PartitionLeaderEpoch: int32(epoch), Magic: 2, Attributes: transactionalBit | controlBit,
		FirstTimestamp: -1, MaxTimestamp: -1, ProducerID: markerProducer, FirstSequence: -1, NumRecords: 1, Records: marker.AppendTo(nil),
	})
}

func encodeBatch(r *kmsg.RecordBatch) []byte {
	const lengthEnd, checksumAt = 12, 17
	r.Length = int32(batch.HeaderSize - lengthEnd + len(r.Records))
	b := r.AppendTo(nil)
	binary.BigEndian.PutUint32(b[checksumAt:], crc.Sum(b[checksumAt+4:]))
	return b
}
