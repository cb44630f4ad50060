package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The cluster places replicas and leaders itself, so the requests of this file change nothing.

// listPartitionReassignments lists none, because no client can start one.
func (*Server) listPartitionReassignments(context.Context, *call, *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	return kmsg.NewPtrListPartitionReassignmentsResponse()
}

// electLeaders finds no election needed where there is a leader, because Metadata lists it as the preferred replica.
func (s *Server) electLeaders(ctx context.Context, c *call, r *kmsg.ElectLeadersRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, r.TimeoutMillis)
	defer cancel()
	out := &kmsg.ElectLeadersResponse{Topics: make([]kmsg.ElectLeadersResponseTopic, len(r.Topics))}
	c.administer(len(r.Topics), func(i int) {
		t, answer := &r.Topics[i], &out.Topics[i]
		located := locatedTopic{name: &t.Topic}
		s.locate(ctx, c, &located, false)
		answer.Topic = t.Topic
		for _, partition := range t.Partitions {
			code := CodeElectionNotNeeded
			switch {
			case located.err != nil:
				code = c.code(located.err, adminCodes(CodeInvalidRequest))
			case partition < 0 || int(partition) >= len(located.shards):
				code = CodeUnknownTopicOrPartition
			case located.shards[partition].Leader == "":
				code = CodeEligibleLeadersNotAvailable
			}
			answer.Partitions = append(answer.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: partition, ErrorCode: code})
		}
	})
	return out
}
