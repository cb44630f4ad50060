package model

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// trimUnconfirmed trims a shard without a confirmation, and reports whether the cluster has asked for one.
func (r *run) trimUnconfirmed(s *stream, number uint32, before uint64, via protocol) (asked bool) {
	if via == viaKafka {
		_, code := ask(r, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: s.topic(), Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: int32(number), Offset: int64(before)}},
		}}}, func(a *kmsg.DeleteRecordsResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode }, kafka.CodePolicyViolation)
		asked = code != 0
	} else {
		_, reason := try[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: number, Before: before}, v1.Reason_REASON_CONFIRMATION_REQUIRED)
		asked = reason != accepted
	}
	if job := s.unfinishedJobBelow(number, before); job != "" && !asked {
		fail("the trim of shard %d of %s before %d removes the unfinished job %s without asking", number, s.name, before, job)
	}
	if asked && before <= s.shards[number].start {
		fail("the trim of shard %d of %s before %d asks, although it removes nothing", number, s.name, before)
	}
	return asked
}

// unfinishedJobBelow returns a job that a trim would remove, or "".
func (s *stream) unfinishedJobBelow(number uint32, before uint64) string {
	sh := s.shards[number]
	removed := sh.records[min(sh.start, before):before]
	for _, name := range sortedKeys(s.queues) {
		q := s.queues[name]
		for _, j := range q.jobs {
			if !q.burying && !j.redriven && !j.lapsed && !j.doubtful && slices.Contains(removed, j.value) {
				return j.value
			}
		}
	}
	return ""
}

func (r *run) fenceAll(s *stream, token string, strict bool) {
	r.say("fence all shards of %s with %q, strict: %t", s.name, token, strict)
	response := call[v1.FenceResponse](r, &v1.FenceRequest{Stream: s.name, AllShards: true, Token: token, Strict: strict})
	if got := int(response.GetFencedShards()); got != len(s.shards) {
		fail("the fence of %s covers %d shards, want %d", s.name, got, len(s.shards))
	}
	for _, sh := range s.shards {
		sh.fence, sh.strict = token, strict
	}
}
