package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
	"github.com/varve-io/varve/services/internal/security/access"
)

// allRecords is the offset in a DeleteRecords request that means the end of the partition.
const allRecords = -1

func (s *Server) deleteRecords(ctx context.Context, c *call, r *kmsg.DeleteRecordsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, r.TimeoutMillis)
	defer cancel()
	response := kmsg.NewPtrDeleteRecordsResponse()
	for _, t := range r.Topics {
		st, topicErr := s.existingTopic(ctx, c, t.Topic)
		if topicErr == nil && !topicconfig.Of(st.Config).AllowsDeletion() {
			topicErr = refuse(CodePolicyViolation, "records of topic %s cannot be deleted, because its cleanup.policy lacks delete", t.Topic)
		}
		out := make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		c.administer(len(out), func(i int) {
			ctx, p, err := access.Separately(ctx), t.Partitions[i], topicErr
			out[i].Partition, out[i].LowWatermark = p.Partition, -1
			if err == nil {
				var ends recordapi.ShardEnds
				if ends, err = s.trimPartition(ctx, c, st, p); err == nil {
					out[i].LowWatermark = int64(ends.Start)
				}
			}
			out[i].ErrorCode = c.code(api.Conclude(ctx, "kafka.DeleteRecords", err), nil)
		})
		response.Topics = append(response.Topics, kmsg.DeleteRecordsResponseTopic{Topic: t.Topic, Partitions: out})
	}
	return response
}

func (s *Server) trimPartition(ctx context.Context, c *call, st api.Stream, p kmsg.DeleteRecordsRequestTopicPartition) (recordapi.ShardEnds, error) {
	if p.Partition < 0 || uint32(p.Partition) >= st.Shards {
		return recordapi.ShardEnds{}, refuse(CodeUnknownTopicOrPartition, "topic %s has no partition %d", st.Name.Name, p.Partition)
	}
	if p.Offset < allRecords {
		return recordapi.ShardEnds{}, refuse(CodeOffsetOutOfRange, "offset %d is not valid: use 0 or more, or -1 for all records", p.Offset)
	}
	// No shard reaches the largest offset, so a trim to it fails and says where the shard ends.
	// Asking for the end directly would need the right to read.
	trim := recordapi.TrimRequest{ShardRef: api.ShardRef{Stream: exactStream(st), Shard: uint32(p.Partition)}, Before: meta.MaxOffset}
	if p.Offset != allRecords {
		trim.Before = min(meta.Offset(p.Offset), meta.MaxOffset)
	}
	ends, err := s.api.Records.Trim(ctx, c.caller, trim)
	if err == nil || p.Offset != allRecords {
		return ends, err
	}
	beyond, ok := errors.AsType[*meta.OffsetOutOfRange](api.Classify(err).Details)
	if !ok {
		return ends, err
	}
	trim.Before = beyond.End
	return s.api.Records.Trim(ctx, c.caller, trim)
}
