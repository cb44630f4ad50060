package model

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// streamNames are few, so that they are often used again.
func streamNames() []string {
	return []string{"default/a", "default/b", "default/c", "default/D.d", "other/a", "other/b"}
}

// freeName returns a name that no stream has, or "".
func (r *run) freeName() string {
	return r.choose(slices.DeleteFunc(streamNames(), func(name string) bool { return r.streams[name] != nil }))
}

func (r *run) createStream() {
	name := r.freeName()
	if name == "" {
		return
	}
	s := newStream(name, oneOf(r, 1, 1, 2, 3, 6))
	s.table = r.oneIn(3)
	r.ensureNamespace(s.namespace())
	switch via := r.via(name, viaConnect, viaKafka, viaHTTP); {
	case r.full(s.namespace()):
		r.say("create %s beyond the quota", name)
		expect[v1.CreateStreamResponse](r, &v1.CreateStreamRequest{Stream: name}, v1.Reason_REASON_RESOURCE_EXHAUSTED)
		return
	case r.namespaces[s.namespace()].createOnAppend && r.oneIn(2):
		s = newStream(name, 1)
		r.say("create %s by its first append", name)
		r.write(s, 0, viaConnect, false)
	case via == viaHTTP:
		s = newStream(name, 1)
		header := http.Header{"Content-Type": {"application/octet-stream"}}
		if r.oneIn(3) {
			s.ttl = forever
			header.Set("Stream-TTL", fmt.Sprint(int(s.ttl.Seconds())))
		}
		r.say("create %v (HTTP)", s)
		r.web(http.MethodPut, name, header, "", http.StatusCreated, http.StatusOK)
	case via == viaKafka:
		r.createTopic(s)
	default:
		s.settings, s.ttl = oneOf(r, settings{}, r.harmlessSettings()), oneOf(r, 0, 0, forever)
		r.say("create %v", s)
		call[v1.CreateStreamResponse](r, r.creation(s))
	}
	r.addNew(s)
}

func (s *stream) String() string {
	text := fmt.Sprintf("%s with %d shards", s.name, len(s.shards))
	if s.table {
		text = "table " + text
	}
	if s.ttl > 0 {
		text += fmt.Sprint(", TTL ", s.ttl)
	}
	if s.settings != (settings{}) {
		text += fmt.Sprint(", ", s.settings)
	}
	return text
}

func (r *run) creation(s *stream) *v1.CreateStreamRequest {
	request := &v1.CreateStreamRequest{
		Stream: s.name, Shards: uint32(len(s.shards)), Settings: s.settings.proto(), RequestId: r.unique("id-"),
	}
	s.marked = s.table
	request.Settings.Compact, request.Settings.Table = &s.table, &s.marked
	if s.table {
		request.Settings.CompactionLag = durationpb.New(time.Second)
	}
	if s.ttl > 0 {
		request.Ttl = durationpb.New(s.ttl)
	}
	return request
}

func (r *run) createTopic(s *stream) {
	r.say("create %v (Kafka)", s)
	topic := kmsg.CreateTopicsRequestTopic{Topic: s.topic(), NumPartitions: int32(len(s.shards)), ReplicationFactor: -1}
	if s.table {
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}}
	}
	ask(r, &kmsg.CreateTopicsRequest{Version: 5, Topics: []kmsg.CreateTopicsRequestTopic{topic}},
		func(a *kmsg.CreateTopicsResponse) int16 { return a.Topics[0].ErrorCode }, kafka.CodeTopicAlreadyExists)
}

// addNew is add for a stream that is no copy, and so inherits the TTL of its namespace.
func (r *run) addNew(s *stream) {
	if s.ttl == 0 && !s.table {
		s.ttl = r.namespaces[s.namespace()].ttl
	}
	r.add(s)
}

// add puts a stream that the cluster has just created into the model.
func (r *run) add(s *stream) {
	s.incarnation = r.describe(s).GetIncarnation()
	for _, former := range r.deleted[s.name] {
		if former.incarnation >= s.incarnation {
			fail("%s has the incarnation %d after %d", s.name, s.incarnation, former.incarnation)
		}
	}
	r.streams[s.name], r.touched = s, s
}

// spread returns when no broker has an earlier state of a stream in its cache.
func (r *run) spread(s *stream) {
	if r.fault != nil {
		time.Sleep(staleReads)
		return
	}
	for range r.target.brokers() {
		r.entry++
		r.describe(s)
		call[v1.DescribeShardResponse](r, &v1.DescribeShardRequest{Stream: s.name, Incarnation: &s.incarnation})
	}
}

func (r *run) describe(s *stream) *v1.Stream {
	return call[v1.GetStreamResponse](r, &v1.GetStreamRequest{Stream: s.name}).GetStream()
}

func (r *run) growStream() {
	if s := r.pick(mayGrow); s != nil {
		r.grow(s, len(s.shards)+oneOf(r, 1, 2), r.via(s.name, viaKafka))
	}
}

func mayGrow(s *stream) bool { return isOpen(s) && len(s.shards) < 6 }

func (r *run) grow(s *stream, shards int, via protocol) {
	r.say("grow %s to %d shards (%s)", s.name, shards, via)
	if s.ordered() && shards%len(s.shards) != 0 {
		expect[v1.GrowStreamResponse](r, &v1.GrowStreamRequest{Stream: s.name, Shards: uint32(shards)}, v1.Reason_REASON_INVALID_ARGUMENT)
		return
	}
	if via == viaKafka {
		ask(r, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: s.topic(), Count: int32(shards)}}},
			func(a *kmsg.CreatePartitionsResponse) int16 { return a.Topics[0].ErrorCode }, kafka.CodeInvalidPartitions)
	} else {
		call[v1.GrowStreamResponse](r, &v1.GrowStreamRequest{Stream: s.name, Shards: uint32(shards)})
	}
	s.grow(shards)
	if r.realTime { // A broker may take five seconds to learn of the growth.
		r.spread(s)
	} else {
		time.Sleep(time.Millisecond) // Simulated time passes only when the watches have nothing left to do.
	}
}

func (r *run) closeStream() {
	s := r.pick(func(s *stream) bool { return !slices.ContainsFunc(s.shards, func(sh *shard) bool { return sh.strict }) })
	if s == nil {
		return
	}
	s.hidden = slices.Concat(s.hidden, s.expiring)
	if len(s.shards) == 1 && r.via(s.name, viaHTTP) == viaHTTP {
		r.say("close %s (HTTP)", s.name)
		r.web(http.MethodPost, s.name, http.Header{"Stream-Closed": {"true"}}, "", http.StatusNoContent)
	} else {
		r.say("close %s", s.name)
		call[v1.CloseStreamResponse](r, &v1.CloseStreamRequest{Stream: s.name})
	}
	s.closed = true
	request := &v1.GrowStreamRequest{Stream: s.name, Shards: uint32(len(s.shards) + 1)}
	if _, reason := try[v1.GrowStreamResponse](r, request, v1.Reason_REASON_STREAM_CLOSED, v1.Reason_REASON_INVALID_ARGUMENT); reason == accepted {
		fail("the closed stream %s gains a shard", s.name)
	}
}

func (r *run) deleteStream() {
	if s := r.pick(anyStream); s != nil {
		r.delete(s, r.via(s.name, viaKafka, viaHTTP))
	}
}

func (r *run) delete(s *stream, via protocol) {
	r.say("delete %s (%s)", s.name, via)
	switch via {
	case viaKafka:
		ask(r, &kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{s.topic()}},
			func(a *kmsg.DeleteTopicsResponse) int16 { return a.Topics[0].ErrorCode }, kafka.CodeUnknownTopicOrPartition)
	case viaHTTP:
		r.web(http.MethodDelete, s.name, nil, "", http.StatusNoContent, http.StatusNotFound)
	default:
		once[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: s.name, Incarnation: &s.incarnation},
			v1.Reason_REASON_NOT_FOUND, v1.Reason_REASON_STREAM_DELETED)
	}
	r.folded(s.name)
	r.remove(s)
}

// remove takes a stream that the cluster has deleted out of the model.
func (r *run) remove(s *stream) {
	delete(r.streams, s.name)
	s.fate.deleted = true
	r.deleted[s.name], r.deletedAt[s.name] = append(r.deleted[s.name], s), time.Now()
}

// purgeName purges a stream that exists or was deleted earlier.
func (r *run) purgeName() {
	if name := r.choose(append(sortedKeys(r.streams), sortedKeys(r.deleted)...)); name != "" {
		r.purge(name)
	}
}

// purge is a request to purge a name.
type purge struct {
	through  uint64 // The last incarnation that it concerns.
	returned time.Time
	refused  bool // The name was not found. An earlier attempt may have purged it all the same.
}

func (r *run) purge(name string) {
	r.say("purge %s", name)
	_, reason := try[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: name, Whole: true}, v1.Reason_REASON_NOT_FOUND)
	if reason != accepted && r.folded(name) && r.streams[name] == nil {
		r.checkNothingToPurge(name)
		r.notePurge(name, true)
		return
	}
	r.removePurged(name)
}

// removePurged takes all incarnations of a name that the cluster has purged out of the model.
func (r *run) removePurged(name string) {
	if s := r.streams[name]; s != nil {
		r.remove(s)
	}
	for _, s := range r.deleted[name] {
		s.fate.purged = true
	}
	r.notePurge(name, false)
}

func (r *run) notePurge(name string, refused bool) {
	p := purge{returned: time.Now(), refused: refused}
	for _, s := range r.deleted[name] {
		p.through = max(p.through, s.incarnation)
	}
	r.purges[name] = append(r.purges[name], p)
}

// deleteByPrefix lists the streams whose names begin alike in a dry run, and may then delete or purge them.
func (r *run) deleteByPrefix() {
	s := r.pickAny(anyStream)
	if s == nil {
		return
	}
	r.heal() // An attempt that a fault holds back would also delete later streams.
	prefix := s.namespace() + "/" + s.topic()[:1]
	request := &v1.DeleteStreamsRequest{Prefix: prefix + "*", Purge: r.oneIn(2), DryRun: true}
	r.say("list the streams with the prefix %s for a delete, purge: %t", prefix, request.Purge)
	r.checkDeleted(request, call[v1.DeleteStreamsResponse](r, request))
	if r.oneIn(3) {
		r.checkStreamList(s.namespace())
		return
	}
	r.say("delete them")
	expect[v1.DeleteStreamsResponse](r, &v1.DeleteStreamsRequest{Prefix: prefix}, v1.Reason_REASON_INVALID_ARGUMENT)
	request.DryRun = false
	response := call[v1.DeleteStreamsResponse](r, request)
	if r.attempts == 1 { // Otherwise an earlier attempt may have deleted some.
		r.checkDeleted(request, response)
	}
	for _, gone := range r.list(prefix) {
		r.remove(gone)
	}
	if request.Purge {
		for _, gone := range response.GetStreams() {
			r.removePurged(gone.GetName())
		}
		for _, name := range sortedKeys(r.deleted) {
			if strings.HasPrefix(name, prefix) {
				r.checkNothingToPurge(name)
			}
		}
	}
	r.checkStreamList(s.namespace())
}

// checkDeleted compares the answer to a delete by prefix with the streams that existed before it.
func (r *run) checkDeleted(request *v1.DeleteStreamsRequest, response *v1.DeleteStreamsResponse) {
	got, want := map[string]uint64{}, map[string]uint64{}
	prefix := strings.TrimSuffix(request.GetPrefix(), "*")
	for _, s := range r.list(prefix) {
		want[s.name] = s.incarnation
	}
	for _, s := range response.GetStreams() {
		if !s.GetDeletedBefore() {
			got[s.GetName()] = s.GetIncarnation()
		} else if !request.GetPurge() || !strings.HasPrefix(s.GetName(), prefix) {
			fail("the delete {%v} includes the deleted stream %s", request, s.GetName())
		}
	}
	if !maps.Equal(got, want) || response.GetNextPageToken() != "" {
		fail("the delete {%v} returns {%v}, want one page with %v", request, response, want)
	}
}
