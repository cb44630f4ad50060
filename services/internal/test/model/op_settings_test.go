package model

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// settingsDelay is longer than the second within which a changed limit holds on every broker.
const settingsDelay = 1500 * time.Millisecond

// forever outlasts every history.
const forever = 1000 * time.Hour

func (s settings) String() string {
	return fmt.Sprintf("{retention %v and %d records, values up to %d, ack archive %t}", s.retentionAge, s.retentionRecords, s.maxRecordBytes, s.ackArchive)
}

func (s settings) proto() *v1.StreamSettings {
	return &v1.StreamSettings{
		RetentionAge: durationpb.New(s.retentionAge), RetentionRecords: &s.retentionRecords, MaxRecordBytes: &s.maxRecordBytes,
		AckArchive: &s.ackArchive,
	}
}

func settingsOf(p *v1.StreamSettings) settings {
	return settings{p.GetRetentionAge().AsDuration(), p.GetRetentionRecords(), p.GetMaxRecordBytes(), p.GetAckArchive()}
}

// harmlessSettings returns limits that no history reaches.
func (r *run) harmlessSettings() settings {
	return settings{oneOf(r, 0, forever, 2*forever), oneOf[uint64](r, 0, 1e6, 2e6), oneOf[uint64](r, 0, 4096, 8192), false}
}

func (r *run) updateStream() {
	s := r.pick(anyStream)
	if s == nil {
		return
	}
	if r.via(s.name, viaKafka) == viaConnect || s.table {
		to := r.harmlessSettings()
		to.ackArchive = r.oneIn(3)
		r.setStream(s, to)
		return
	}
	age := oneOf(r, 3*forever, 4*forever)
	name, value := "retention.ms", new(fmt.Sprint(age.Milliseconds()))
	r.say("set the retention of %s to %v (Kafka)", s.name, age)
	if r.oneIn(2) {
		ask(r, &kmsg.AlterConfigsRequest{Version: 1, Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.topic(),
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: value}},
		}}}, func(a *kmsg.AlterConfigsResponse) int16 { return a.Resources[0].ErrorCode })
	} else {
		r.setTopicConfig(s, name, *value)
	}
	s.settings.retentionAge = age
}

func (r *run) setStream(s *stream, to settings) {
	r.say("set %s to %v", s.name, to)
	// While a leader is away, the cluster cannot count what a change deletes, and asks for a confirmation.
	call[v1.UpdateStreamResponse](r, &v1.UpdateStreamRequest{Stream: s.name, Settings: to.proto(), Confirm: r.fault != nil})
	s.settings = to
	if to.ackArchive {
		time.Sleep(settingsDelay)
	}
}

// setTopicConfig returns 0, or one of the refusals.
func (r *run) setTopicConfig(s *stream, name, value string, refusals ...int16) int16 {
	_, code := ask(r, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.topic(),
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}, func(a *kmsg.IncrementalAlterConfigsResponse) int16 { return a.Resources[0].ErrorCode }, refusals...)
	return code
}

func isTopic(s *stream) bool { return isLog(s) && s.namespace() == "default" }

// compactForAWhile moves a topic's records from packs into segments. The lag keeps all of them.
func (r *run) compactForAWhile() {
	// A stream with the default TTL of its namespace refuses compaction.
	s := r.pick(func(s *stream) bool { return isTopic(s) && (s.ttl == 0 || s.ttl != r.namespaces[s.namespace()].ttl) })
	if s == nil {
		return
	}
	r.say("turn the compaction of %s on, and off again", s.name)
	r.setTopicConfig(s, "min.compaction.lag.ms", fmt.Sprint(forever.Milliseconds()))
	r.setTopicConfig(s, "cleanup.policy", "compact,delete")
	r.idle()
	if mayGrow(s) && r.oneIn(3) {
		r.grow(s, len(s.shards)+1, viaKafka)
	}
	r.heal() // Retention may apply again, which is refused until each leader can count what that deletes.
	within(patience, func() {
		if r.setTopicConfig(s, "cleanup.policy", "delete", kafka.CodePolicyViolation) != 0 {
			notYet("the end of the compaction of %s is refused", s.name)
		}
	})
	r.spread(s)
}

func (r *run) switchTimestamps() {
	if s := r.pick(isTopic); s != nil {
		kind := oneOf(r, "LogAppendTime", "CreateTime")
		r.say("set the timestamps of %s to %s", s.name, kind)
		r.setTopicConfig(s, "message.timestamp.type", kind)
		s.restamped = true
	}
}
