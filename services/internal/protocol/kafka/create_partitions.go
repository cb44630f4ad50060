package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

func (s *Server) createPartitions(ctx context.Context, c *call, r *kmsg.CreatePartitionsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, r.TimeoutMillis)
	defer cancel()
	special := adminCodes(CodeInvalidPartitions)
	if r.Version >= 3 {
		special[api.ClassThrottled] = CodeThrottlingQuotaExceeded
	}
	response := kmsg.NewPtrCreatePartitionsResponse()
	topics, repeated := refuseRepeats(r.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	for i, t := range topics {
		err := repeated[i]
		if err == nil {
			err = s.growTopic(ctx, c, &t, r.ValidateOnly)
		}
		err = api.Conclude(ctx, "kafka.CreatePartitions", err)
		response.Topics = append(response.Topics, kmsg.CreatePartitionsResponseTopic{Topic: t.Topic, ErrorCode: c.code(err, special), ErrorMessage: message(err)})
	}
	return response
}

func (s *Server) growTopic(ctx context.Context, c *call, t *kmsg.CreatePartitionsRequestTopic, dryRun bool) error {
	st, err := s.existingTopic(ctx, c, t.Topic)
	if err != nil {
		return err
	}
	switch added := int(t.Count) - int(st.Shards); {
	case added <= 0:
		return refuse(CodeInvalidPartitions, "topic %s already has %d partitions: ask for more than that, not for %d", t.Topic, st.Shards, t.Count)
	case len(t.Assignment) > 0 && len(t.Assignment) != added: // The brokers that it names are not used.
		return refuse(CodeInvalidReplicaAssignment, "the request adds %d partitions, but assigns replicas to %d", added, len(t.Assignment))
	}
	_, err = s.api.Streams.Grow(ctx, c.caller, streamapi.GrowStreamRequest{Stream: exactStream(st), Shards: uint32(t.Count), DryRun: dryRun, MoveKeys: true})
	return err
}
