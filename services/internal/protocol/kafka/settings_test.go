package kafka_test

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// sharedSetting is a field of StreamSettings with a value in JSON, and the same as a topic's config, if it is one.
type sharedSetting struct{ json, config, value string }

func sharedSettings() map[string]sharedSetting {
	return map[string]sharedSetting{
		"maxRecordBytes":   {"2097152", "", ""},
		"maxBatchBytes":    {"2000", "max.message.bytes", "2000"},
		"segmentBytes":     {"2097152", "segment.bytes", "2097152"},
		"segmentAge":       {`"30s"`, "segment.ms", "30000"},
		"producersMax":     {"7", "", ""},
		"retentionAge":     {`"3600s"`, "retention.ms", "3600000"},
		"retentionBytes":   {"2097152", "retention.bytes", "2097152"},
		"retentionRecords": {"9", "", ""},
		"unlimitedAge":     {"true", "retention.ms", "-1"},
		"unlimitedBytes":   {"true", "retention.bytes", "-1"},
		"compact":          {"true", "cleanup.policy", "compact"},
		"compactionLag":    {`"5s", "compact": true`, "min.compaction.lag.ms", "5000"},
		"maxCompactionLag": {`"7s", "compact": true`, "max.compaction.lag.ms", "7000"},
		"deleteRetention":  {`"6s", "compact": true`, "delete.retention.ms", "6000"},
		"indexBytes":       {`4096, "compact": true`, "", ""},
		"ackArchive":       {"true", "", ""},
		"table":            {`true, "compact": true`, "", ""},
	}
}

// Each setting is made through every protocol that has it, and must then be the same in all of them.
func TestEverySettingIsTheSameInEveryProtocol(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		fields := new(varvev1.StreamSettings).ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			name := fields.Get(i).JSONName()
			s, want := sharedSettings()[name], new(varvev1.StreamSettings)
			if err := protojson.Unmarshal(fmt.Appendf(nil, "{%q: %s}", name, s.json), want); err != nil {
				t.Fatalf("sharedSettings needs a valid row for %s: %v", name, err)
			}
			w.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/connect-" + name, Settings: want})
			w.wantSetting("connect-"+name, s, want)
			if s.config == "" {
				continue
			}
			topic := kmsg.CreateTopicsRequestTopic{Topic: "kafka-" + name, NumPartitions: 1, ReplicationFactor: -1}
			topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: s.config, Value: &s.value}}
			if want.GetCompact() && name != "compact" {
				topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "cleanup.policy", Value: new("compact")})
			}
			do[*kmsg.CreateTopicsResponse](w.dial(w.Any()), &kmsg.CreateTopicsRequest{Version: 5, Topics: []kmsg.CreateTopicsRequestTopic{topic}})
			w.wantSetting(topic.Topic, s, want)
		}
	})
}

func (w *world) wantSetting(topic string, s sharedSetting, want *varvev1.StreamSettings) {
	t, n := w.t, w.Any()
	described, err := n.Client.Catalog.GetStream(t.Context(), &varvev1.GetStreamRequest{Stream: topic})
	w.Must(err)
	if got := described.GetStream().GetSettings(); !proto.Equal(got, want) {
		t.Errorf("%s has the settings {%v}, want {%v}", topic, got, want)
	}
	configs := map[string]string{}
	request := &kmsg.DescribeConfigsRequest{Version: 1, Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
	}}}
	for _, c := range do[*kmsg.DescribeConfigsResponse](w.dial(n), request).Resources[0].Configs {
		configs[c.Name] = *cmp.Or(c.Value, new(""))
	}
	if configs[s.config] != s.value {
		t.Errorf("%s has %s=%s, want %s", topic, s.config, configs[s.config], s.value)
	}
	if want.MaxRecordBytes == nil && want.MaxBatchBytes == nil {
		return
	}
	// Each protocol enforces the limit that is shown for it.
	largest := int(described.GetStream().GetEffective().GetMaxRecordBytes())
	largestBatch, _ := strconv.Atoi(configs["max.message.bytes"])
	for _, beyond := range []int{-100, 1} {
		value := make([]byte, largest+beyond)
		_, refusal := n.Client.Streams.Append(t.Context(), &varvev1.AppendRequest{Stream: topic, Records: []*varvev1.Record{{Value: value}}})
		response, _, err := n.Client.Do(t.Context(), "POST", "/v1/stream/default/"+topic, http.Header{"Content-Type": {"text/plain"}}, value)
		code := n.Produce(topic, 0, nodetest.Encode(t, batch.None, batch.Record{Value: make([]byte, largestBatch+beyond)}))
		if got := []bool{refusal != nil, err != nil || response.StatusCode >= 400, code != 0}; slices.Contains(got, beyond < 0) {
			t.Errorf("%s: %+d bytes beyond the limit are refused by Connect, HTTP and Kafka: %v", topic, beyond, got)
		}
	}
}
