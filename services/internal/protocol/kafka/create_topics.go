package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func (s *Server) createTopics(ctx context.Context, c *call, r *kmsg.CreateTopicsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, r.TimeoutMillis)
	defer cancel()
	special := adminCodes(CodeInvalidConfig)
	if r.Version >= 6 {
		special[api.ClassThrottled] = CodeThrottlingQuotaExceeded
	}
	response := kmsg.NewPtrCreateTopicsResponse()
	topics, repeated := refuseRepeats(r.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	for i, t := range topics { // In order, so that a quota refuses the last ones.
		st, err := api.Stream{}, repeated[i]
		if err == nil {
			st, err = s.createTopic(ctx, c, &t, r.ValidateOnly)
		}
		err = api.Conclude(ctx, "kafka.CreateTopics", err)
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic, out.ErrorCode, out.ErrorMessage = t.Topic, c.code(err, special), message(err)
		if err == nil && r.Version >= 5 {
			s.describeCreated(c, st, &out)
		}
		response.Topics = append(response.Topics, out)
	}
	return response
}

func (s *Server) createTopic(ctx context.Context, c *call, t *kmsg.CreateTopicsRequestTopic, dryRun bool) (api.Stream, error) {
	ref, err := c.stream(t.Topic)
	if err != nil {
		return api.Stream{}, err
	}
	partitions, err := requestedPartitions(t)
	if err != nil {
		return api.Stream{}, err
	}
	configs := topicconfig.Configs{}
	for _, config := range t.Configs {
		if err := changeConfig(configs, configChange{name: config.Name, value: config.Value}); err != nil {
			return api.Stream{}, err
		}
	}
	if err := configs.CheckLags(); err != nil {
		return api.Stream{}, err
	}
	config := fitBatchLimit(configs.ApplyTo(api.StreamConfig{}))
	// As in Kafka, a topic that exists is reported first, so that "create if missing" works with any factor.
	tooMany := s.checkReplicas(t)
	st, err := s.api.Streams.CreateConfigured(ctx, c.caller, streamapi.CreateConfiguredRequest{
		Name: ref.Name, Shards: partitions, Config: config, DryRun: dryRun || tooMany != nil,
	})
	if err != nil {
		return api.Stream{}, err
	}
	return st, tooMany
}

// checkReplicas refuses a topic that asks for more replicas than there are brokers.
func (s *Server) checkReplicas(t *kmsg.CreateTopicsRequestTopic) error {
	replicas := int(t.ReplicationFactor)
	for _, a := range t.ReplicaAssignment {
		replicas = max(replicas, len(a.Replicas))
	}
	brokers := s.api.ClusterSize()
	if replicas <= brokers || s.opts.AnyReplicationFactor {
		return nil
	}
	return refuse(CodeInvalidReplicationFactor, "topic %s asks for %d replicas, but the cluster has %s: add brokers, or use a replication factor of at most %d, or -1 for the default",
		t.Topic, replicas, unit.Count(brokers, "broker"), brokers)
}

// requestedPartitions returns the number of partitions of a new topic, or 0 for the default. The
// cluster places replicas itself, so the replication factor and the named brokers are only checked.
func requestedPartitions(t *kmsg.CreateTopicsRequestTopic) (uint32, error) {
	count := int(t.NumPartitions)
	if len(t.ReplicaAssignment) > 0 {
		if t.NumPartitions != -1 || t.ReplicationFactor != -1 {
			return 0, refuse(CodeInvalidRequest, "with a replica assignment, the number of partitions and the replication factor must be -1")
		}
		count = len(t.ReplicaAssignment)
		seen := make([]bool, count)
		for _, a := range t.ReplicaAssignment {
			if a.Partition < 0 || int(a.Partition) >= count || seen[a.Partition] || len(a.Replicas) == 0 {
				return 0, refuse(CodeInvalidReplicaAssignment, "the replica assignment must name brokers once for each partition from 0 to %d", count-1)
			}
			seen[a.Partition] = true
		}
	}
	switch {
	case t.ReplicationFactor == 0 || t.ReplicationFactor < -1:
		return 0, refuse(CodeInvalidReplicationFactor, "replication factor %d is not valid: use 1 or more, or -1 for the default", t.ReplicationFactor)
	case count == -1:
		return 0, nil
	case count < 1 || count > meta.ShardLimit:
		return 0, refuse(CodeInvalidPartitions, "a topic cannot have %d partitions: use 1 to %d, or -1 for the default", count, meta.ShardLimit)
	}
	return uint32(count), nil
}

// describeCreated adds the properties of a new topic to its response.
func (s *Server) describeCreated(c *call, st api.Stream, out *kmsg.CreateTopicsResponseTopic) {
	if st.Incarnation != 0 {
		out.TopicID = topicID(st.Name, st.Incarnation)
	}
	out.NumPartitions, out.ReplicationFactor = int32(st.Shards), int16(s.api.ReplicationFactor())
	configs := s.configDefaults(st.Namespace).ofTopic(st.Config)
	if err := reserveConfigs(c, configs, false); err != nil {
		out.ConfigErrorCode = c.code(err, nil)
		return
	}
	for _, config := range configs {
		out.Configs = append(out.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: config.Name, Value: config.Value, Source: int8(config.Source)})
	}
}
