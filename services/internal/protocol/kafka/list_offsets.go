package kafka

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

const (
	// lookupTimeout bounds the look-ups of one request. It is below the clients' request timeouts.
	lookupTimeout = 15 * time.Second
	// lookupsAtOnce is how many partitions of one request are looked up concurrently.
	lookupsAtOnce = 16
)

// The timestamps of ListOffsets that are no times.
const (
	timestampLatest   = -1
	timestampEarliest = -2
	timestampLargest  = -3 // From version 7.

	// These ask about Kafka's tiered storage. All records are read alike, so a topic answers as one without it does.
	timestampEarliestLocal   = -4 // From version 8.
	timestampLatestTiered    = -5 // From version 9.
	timestampEarliestPending = -6 // From version 11.
)

// offsetLookup is the look-up for one partition of a request, and then its result.
type offsetLookup struct {
	request recordapi.OffsetRequest
	recordapi.FoundOffset
	err error
}

func (c *call) newLookup(topic string, partition, believed int32) offsetLookup {
	stream, err := c.stream(topic)
	return offsetLookup{err: err, request: recordapi.OffsetRequest{
		ShardRef: api.ShardRef{Stream: stream, Shard: uint32(partition)}, Believed: meta.LeaderEpoch(believed),
	}}
}

// lookUpOffsets runs the look-ups that have not failed yet.
func (s *Server) lookUpOffsets(ctx context.Context, c *call, lookups []offsetLookup) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var taken atomic.Int64
	work := func() {
		for i := taken.Add(1) - 1; i < int64(len(lookups)); i = taken.Add(1) - 1 {
			if l := &lookups[i]; l.err == nil {
				l.FoundOffset, l.err = s.api.Records.FindOffset(ctx, c.caller, l.request)
			}
		}
	}
	var workers sync.WaitGroup
	for range min(len(lookups), lookupsAtOnce) - 1 {
		workers.Go(func() { c.conn.contain(work) })
	}
	work()
	workers.Wait()
}

func (s *Server) listOffsets(ctx context.Context, c *call, r *kmsg.ListOffsetsRequest) kmsg.Response {
	if r.Version >= 10 && r.TimeoutMillis > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(r.TimeoutMillis)*time.Millisecond)
		defer cancel()
	}
	var lookups []offsetLookup
	named := map[api.ShardRef]int{}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			l := c.newLookup(t.Topic, p.Partition, p.CurrentLeaderEpoch)
			l.request.Committed = r.IsolationLevel != 0
			switch {
			case p.Timestamp >= 0:
				l.request.Kind, l.request.Time = recordapi.OffsetCreated, p.Timestamp
			case p.Timestamp == timestampLatest:
				l.request.Kind = recordapi.OffsetTail
			case p.Timestamp == timestampLatestTiered && r.Version >= 9, p.Timestamp == timestampEarliestPending && r.Version >= 11:
				l.request.Kind = recordapi.OffsetTail // Only its error is used.
			case p.Timestamp == timestampEarliest, p.Timestamp == timestampEarliestLocal && r.Version >= 8:
				l.request.Kind = recordapi.OffsetStart
			case p.Timestamp == timestampLargest && r.Version >= 7:
				l.request.Kind = recordapi.OffsetLargestCreated
			default:
				l.err = refuse(CodeUnsupportedVersion, "ListOffsets version %d does not have the timestamp %d", r.Version, p.Timestamp)
			}
			named[l.request.ShardRef]++
			lookups = append(lookups, l)
		}
	}
	for i := range lookups {
		if l := &lookups[i]; l.err == nil && named[l.request.ShardRef] > 1 {
			l.err = meta.Invalidf("the request names shard %d of stream %s twice", l.request.Shard, l.request.Stream.Name)
		}
	}
	s.lookUpOffsets(ctx, c, lookups)

	out := kmsg.NewPtrListOffsetsResponse()
	for _, t := range r.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			l := &lookups[0]
			lookups = lookups[1:]
			partition := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: c.readCode(l.err), Timestamp: -1, Offset: -1, LeaderEpoch: -1}
			if l.err == nil && l.Found && p.Timestamp > timestampLatestTiered {
				partition.Offset, partition.LeaderEpoch = int64(l.Offset), int32(l.Epoch)
				if p.Timestamp >= 0 || p.Timestamp == timestampLargest {
					partition.Timestamp = l.Time
				}
			}
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func (s *Server) offsetForLeaderEpoch(ctx context.Context, c *call, r *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	var lookups []offsetLookup
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			l := c.newLookup(t.Topic, p.Partition, p.CurrentLeaderEpoch)
			l.request.Kind, l.request.Of = recordapi.OffsetEpochEnd, meta.LeaderEpoch(p.LeaderEpoch)
			lookups = append(lookups, l)
		}
	}
	s.lookUpOffsets(ctx, c, lookups)

	out := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, t := range r.Topics {
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			l := &lookups[0]
			lookups = lookups[1:]
			partition := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, ErrorCode: c.readCode(l.err), LeaderEpoch: -1, EndOffset: -1}
			if l.err == nil && l.Found {
				partition.LeaderEpoch, partition.EndOffset = min(p.LeaderEpoch, int32(l.Epoch)), int64(l.Offset)
			}
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}
