package kafka

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxSessionPartitions bounds the memory of a session. A client with more names them in every request.
const maxSessionPartitions = 20_000

// All sessions together have one partition for this much of the memory for requests.
const memoryPerSessionPartition = 1 << 10

// fetchSession remembers the partitions of a connection's last Fetch, so that the next request and
// its response hold only what has changed (KIP-227). Its id is 0 while there is none.
type fetchSession struct {
	server  *Server
	counted int64 // Its part of [Server.inSessions].

	id, epoch  int32 // What the next request must have.
	byID       bool  // Its requests have the ids of topics.
	partitions []*wantedPartition
	byName     map[topicPartition]*wantedPartition
}

// wantedPartition is a partition that a client fetches.
type wantedPartition struct {
	topicPartition     // See topicKey.
	ref                *topicRef
	offset             int64
	maxBytes, believed int32

	told               bool // The client has the following ends.
	start, end, stable int64
	served             bool // The last response had records.
}

func (s *fetchSession) close() {
	s.server.inSessions.Add(-s.counted)
	*s = fetchSession{server: s.server}
}

// begin returns the partitions that a request fetches, or the code with which to refuse it.
func (s *fetchSession) begin(ctx context.Context, c *call, r *kmsg.FetchRequest) ([]*wantedPartition, int16) {
	var named []*wantedPartition
	byID := r.Version >= fetchByID
	topics := resolveTopics(ctx, c, r.Topics, byID, func(t *kmsg.FetchRequestTopic) (string, [16]byte) { return t.Topic, t.TopicID })
	for i, t := range r.Topics {
		key, ref := topicKey(t.Topic, t.TopicID), new(topics[i]) // A session must not keep the whole list.
		for _, p := range t.Partitions {
			named = append(named, &wantedPartition{
				topicPartition: topicPartition{key, p.Partition}, ref: ref,
				offset: p.FetchOffset, maxBytes: p.PartitionMaxBytes, believed: p.CurrentLeaderEpoch,
			})
		}
	}
	switch {
	case r.Version < 7 || r.SessionEpoch == -1:
		s.close()
		return named, CodeNone
	case r.SessionEpoch == 0:
		s.close()
		s.id, s.byID, s.byName = 1+rand.Int32N(math.MaxInt32), byID, map[topicPartition]*wantedPartition{}
		if !s.update(named, nil) {
			s.close()
		}
		return named, CodeNone
	case s.id == 0 || r.SessionID != s.id:
		return nil, CodeFetchSessionIDNotFound
	case r.SessionEpoch != s.epoch:
		return nil, CodeInvalidFetchSessionEpoch
	case byID != s.byID:
		return nil, CodeFetchSessionTopicIDError
	case !s.update(named, r.ForgottenTopics) || !c.reserve(int64(len(s.partitions))*elementBytes):
		s.close()
		return nil, CodeFetchSessionIDNotFound
	}
	return s.partitions, CodeNone
}

// update applies a request, and reports whether the session can go on.
func (s *fetchSession) update(named []*wantedPartition, forgotten []kmsg.FetchRequestForgottenTopic) bool {
	s.epoch = max(s.epoch+1, 1)
	// The partitions that had records go last, so that a limit on bytes starves none.
	var served []*wantedPartition
	s.partitions = slices.DeleteFunc(s.partitions, func(p *wantedPartition) bool {
		if p.served {
			served = append(served, p)
		}
		return p.served
	})
	s.partitions = append(s.partitions, served...)
	for _, p := range named {
		switch known := s.byName[p.topicPartition]; {
		case known != nil:
			known.offset, known.maxBytes, known.believed = p.offset, p.maxBytes, p.believed
		case p.ref.err != nil || len(s.partitions) == maxSessionPartitions:
			return false
		default:
			s.byName[p.topicPartition], s.partitions = p, append(s.partitions, p)
		}
	}
	for _, t := range forgotten {
		for _, partition := range t.Partitions {
			delete(s.byName, topicPartition{topicKey(t.Topic, t.TopicID), partition})
		}
	}
	if len(s.byName) < len(s.partitions) {
		s.partitions = slices.DeleteFunc(s.partitions, func(p *wantedPartition) bool { return s.byName[p.topicPartition] == nil })
	}
	growth := max(0, int64(len(s.partitions))-s.counted) // A map does not shrink.
	s.counted += growth
	return growth == 0 || s.server.inSessions.Add(growth) <= s.server.opts.MemoryLimit/memoryPerSessionPartition
}

// tell reports whether the response must include a partition's result.
func (p *wantedPartition) tell(result *kmsg.FetchResponseTopicPartition) bool {
	known := p.told && p.start == result.LogStartOffset && p.end == result.HighWatermark && p.stable == result.LastStableOffset
	p.told = result.ErrorCode == CodeNone && result.PreferredReadReplica < 0
	p.start, p.end, p.stable, p.served = result.LogStartOffset, result.HighWatermark, result.LastStableOffset, len(result.RecordBatches) > 0
	return !known || !p.told || p.served
}
