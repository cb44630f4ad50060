package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

func adminDescribe(c *client, kind kmsg.ConfigResourceType, name string, keys ...string) kmsg.DescribeConfigsResponseResource {
	c.t.Helper()
	return do[*kmsg.DescribeConfigsResponse](c, &kmsg.DescribeConfigsRequest{Version: 4, IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kind, ResourceName: name, ConfigNames: keys},
	}}).Resources[0]
}

// adminWantConfigs checks that a topic sets exactly these configs, each as "name=value".
func adminWantConfigs(c *client, topic string, want ...string) {
	c.t.Helper()
	var got []string
	resource := adminDescribe(c, kmsg.ConfigResourceTypeTopic, topic)
	for _, config := range resource.Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			got = append(got, config.Name+"="+adminText(config.Value))
		}
	}
	if want = slices.Sorted(slices.Values(want)); resource.ErrorCode != 0 || !slices.Equal(got, want) {
		c.t.Errorf("configs of %s = %v (code %d), want %v", topic, got, resource.ErrorCode, want)
	}
}

// adminChanges returns a request with the changes "name=value", "name+=item", "name-=item" or, to delete, "name".
func adminChanges(topic string, changes ...string) *kmsg.IncrementalAlterConfigsRequest {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, change := range changes {
		name, value := adminPair(change)
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: strings.TrimRight(name, "+-"), Value: value}
		switch {
		case value == nil:
			config.Op = kmsg.IncrementalAlterConfigOpDelete
		case strings.HasSuffix(name, "+"):
			config.Op = kmsg.IncrementalAlterConfigOpAppend
		case strings.HasSuffix(name, "-"):
			config.Op = kmsg.IncrementalAlterConfigOpSubtract
		}
		resource.Configs = append(resource.Configs, config)
	}
	return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
}

func adminAlter(c *client, topic string, changes ...string) int16 {
	c.t.Helper()
	return do[*kmsg.IncrementalAlterConfigsResponse](c, adminChanges(topic, changes...)).Resources[0].ErrorCode
}

func adminReplace(c *client, topic string, configs ...string) int16 {
	c.t.Helper()
	resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, config := range configs {
		name, value := adminPair(config)
		resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: value})
	}
	return do[*kmsg.AlterConfigsResponse](c, &kmsg.AlterConfigsRequest{Version: 2, Resources: []kmsg.AlterConfigsRequestResource{resource}}).Resources[0].ErrorCode
}

// adminStart returns the first offset of a topic's first partition.
func adminStart(w *world, topic string) meta.Offset {
	w.t.Helper()
	stats, err := w.Any().API.Stats.Get(w.t.Context(), w.root, topic)
	if err != nil || !stats.Shards[0].HasOffsets {
		w.t.Fatalf("figures of %s = %+v (error %v), want offsets", topic, stats.Shards, err)
	}
	return stats.Shards[0].First
}

func TestEveryConfigIsDescribedWithItsDefaultAndItsSource(t *testing.T) {
	bubble(t, settings{brokers: 3, flags: []string{"--segment-age=1m"}}, func(t *testing.T, w *world) {
		adminSetDefaults(w, catalog.NamespaceConfig{Defaults: catalog.StreamConfig{RetentionAge: time.Hour, RetentionBytes: 1 << 30}})
		c := w.dial(w.Nodes[0])
		created := adminCreate(c, adminTopic("t", 1, "retention.ms=-1", "preallocate= TRUE"))
		adminCreate(c, adminTopic("c", 1, "cleanup.policy=compact"))
		all := adminDescribe(c, kmsg.ConfigResourceTypeTopic, "t").Configs
		if len(all) != 33 || len(created.Configs) != len(all) {
			t.Fatalf("DescribeConfigs has %d configs and CreateTopics %d, want Kafka's 33", len(all), len(created.Configs))
		}
		for i, config := range all {
			if other := created.Configs[i]; config.Value == nil || config.ConfigType == 0 || other.Name != config.Name || adminText(other.Value) != *config.Value || other.Source != int8(config.Source) {
				t.Errorf("described config %+v, want a value, a type, and the same as %+v", config, other)
			}
		}
		effective := adminMustStream(w, "c").Effective
		for key, want := range map[string]string{ // Each layer is source:value.
			"t retention.ms":          "1:-1 3:3600000 5:-1",
			"t retention.bytes":       "3:1073741824 5:-1",
			"t preallocate":           "1:true 5:false",
			"t cleanup.policy":        "5:delete",
			"t segment.ms":            "4:60000 5:600000",
			"t min.insync.replicas":   "4:2 5:1",
			"c cleanup.policy":        "1:compact 5:delete",
			"c retention.ms":          "5:-1",
			"c segment.bytes":         fmt.Sprint("5:", effective.SegmentBytes),
			"c max.message.bytes":     fmt.Sprint("5:", effective.BatchLimit()),
			"c min.compaction.lag.ms": fmt.Sprint("5:", effective.CompactionLag.Milliseconds()),
			"c delete.retention.ms":   fmt.Sprint("5:", effective.DeleteRetention.Milliseconds()),
		} {
			topic, name, _ := strings.Cut(key, " ")
			configs := adminDescribe(c, kmsg.ConfigResourceTypeTopic, topic, name, "no.such.config").Configs
			if len(configs) != 1 {
				t.Fatalf("%s: got %d configs, want 1", key, len(configs))
			}
			var layers []string
			for _, s := range configs[0].ConfigSynonyms {
				layers = append(layers, fmt.Sprintf("%d:%s", s.Source, adminText(s.Value)))
			}
			if top := fmt.Sprintf("%d:%s", configs[0].Source, adminText(configs[0].Value)); strings.Join(layers, " ") != want || top != layers[0] {
				t.Errorf("%s = %s with layers %v, want %s", key, top, layers, want)
			}
		}
		for _, config := range do[*kmsg.DescribeConfigsResponse](c, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{"cleanup.policy", "retention.ms"}},
		}}).Resources[0].Configs {
			if want := config.Name == "cleanup.policy"; config.IsDefault != want {
				t.Errorf("version 0: %s is a default: %t, want %t", config.Name, config.IsDefault, want)
			}
		}
	})
}

func TestBrokerConfigsAreTheDefaultsOfTheNamespace(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		adminSetDefaults(w, catalog.NamespaceConfig{Shards: 4, Defaults: catalog.StreamConfig{RetentionAge: time.Hour}})
		c := w.dial(w.Nodes[0])
		id := do[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12}).Brokers[0].NodeID
		for name, want := range map[string]string{
			fmt.Sprint(id): "num.partitions=4 default.replication.factor=1 log.cleanup.policy=delete log.retention.ms=3600000",
			"":             "num.partitions=4 log.retention.ms=3600000",
		} {
			var got []string
			for _, config := range adminDescribe(c, kmsg.ConfigResourceTypeBroker, name, "num.partitions", "default.replication.factor", "log.cleanup.policy", "log.retention.ms").Configs {
				got = append(got, config.Name+"="+adminText(config.Value))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("configs of broker %q = %v, want %s", name, got, want)
			}
		}
		change := adminChanges("", "log.retention.ms=1")
		change.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
		got := []int16{
			do[*kmsg.IncrementalAlterConfigsResponse](c, change).Resources[0].ErrorCode,
			adminDescribe(c, kmsg.ConfigResourceTypeBroker, fmt.Sprint(id+1)).ErrorCode,
			adminDescribe(c, kmsg.ConfigResourceTypeGroupConfig, "g").ErrorCode,
			adminDescribe(c, kmsg.ConfigResourceTypeTopic, "missing").ErrorCode,
		}
		if want := []int16{kafka.CodeInvalidRequest, kafka.CodeInvalidRequest, kafka.CodeInvalidRequest, kafka.CodeUnknownTopicOrPartition}; !slices.Equal(got, want) {
			t.Errorf("codes = %v, want %v", got, want)
		}
	})
}

func TestTopicConfigsBecomeSettings(t *testing.T) {
	type config = catalog.StreamConfig
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		for i, tc := range []struct {
			configs string
			want    config
		}{
			// The internal topics of Kafka Connect and of Kafka Streams.
			{"cleanup.policy=compact min.insync.replicas=2", config{Compact: true}},
			{"cleanup.policy=delete retention.ms=-1 segment.bytes=52428800 message.timestamp.type=CreateTime", config{UnlimitedAge: true, SegmentBytes: 50 << 20}},
			{"cleanup.policy=compact,delete retention.ms=172800000", config{Compact: true, RetentionAge: 48 * time.Hour}},
			{"cleanup.policy=compact min.compaction.lag.ms=86400000 delete.retention.ms=0", config{Compact: true, CompactionLag: 24 * time.Hour, DeleteRetention: time.Second}},

			{"cleanup.policy=compact retention.ms=1000 retention.bytes=1000", config{Compact: true}},
			{"cleanup.policy= retention.ms=1000", config{UnlimitedAge: true, UnlimitedBytes: true}},
			{"retention.ms=0 retention.bytes=0 delete.retention.ms=5", config{RetentionAge: time.Minute, RetentionBytes: 1 << 20}},
			{"retention.ms=9223372036854775807 retention.bytes=-1", config{UnlimitedAge: true, UnlimitedBytes: true}},
			{"segment.ms=100 segment.bytes=1073741824 min.cleanable.dirty.ratio=0.01", config{SegmentAge: time.Second}},
			{"segment.ms=604800000 max.message.bytes=2000000 message.format.version=3.0-IV1", config{MaxBatchBytes: 2000000}},
		} {
			name, configs := fmt.Sprint("t", i), strings.Fields(tc.configs)
			adminCreate(c, adminTopic(name, 1, configs...))
			adminWantConfigs(c, name, configs...)
			got := adminMustStream(w, name).Config
			if got.Properties = nil; !got.Equal(tc.want) {
				t.Errorf("settings for %s = %+v, want %+v", tc.configs, got, tc.want)
			}
		}
		adminCreate(c, adminTopic("large", 1, "max.message.bytes=20000000"))
		adminWantConfigs(c, "large", fmt.Sprint("max.message.bytes=", batch.MaxRaw))
	})
}

func TestAlteringConfigsIsAllOrNothing(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("t", 1, "cleanup.policy=compact", "retention.ms=120000"))
		adminCreate(c, adminTopic("plain", 1))
		const compact, both = "cleanup.policy=compact retention.ms=120000", "cleanup.policy=compact,delete retention.ms=120000 flush.ms=1"
		for _, tc := range []struct {
			send      func(*client, string, ...string) int16
			changes   string
			code      int16
			after     string
			retention time.Duration
		}{
			{adminAlter, "flush.ms=1 segment.ms=never", kafka.CodeInvalidConfig, compact, 0},
			{adminAlter, "flush.ms=1 flush.ms=2", kafka.CodeInvalidRequest, compact, 0},
			{adminAlter, "flush.ms+=1", kafka.CodeInvalidConfig, compact, 0},
			{adminAlter, "cleanup.policy", 0, "retention.ms=120000", 2 * time.Minute},
			{adminReplace, compact, 0, compact, 0},
			{adminReplace, "retention.ms=60000", kafka.CodeInvalidConfig, compact, 0},
			{adminReplace, "cleanup.policy=compact flush.ms", kafka.CodeInvalidRequest, compact, 0},
			{adminAlter, "cleanup.policy+=delete,compact flush.ms=1", 0, both, 2 * time.Minute},
			{adminAlter, "cleanup.policy-=delete flush.ms", 0, compact, 0},
			{adminReplace, "cleanup.policy=delete,compact", 0, "cleanup.policy=delete,compact", 0},
		} {
			code := tc.send(c, "t", strings.Fields(tc.changes)...)
			if got := adminMustStream(w, "t").Effective.RetentionAge; code != tc.code || got != tc.retention {
				t.Errorf("%s: code %d and retention %v, want %d and %v", tc.changes, code, got, tc.code, tc.retention)
			}
			adminWantConfigs(c, "t", strings.Fields(tc.after)...)
		}
		validate := adminChanges("plain", "retention.ms=1")
		validate.ValidateOnly = true
		got := []int16{
			do[*kmsg.IncrementalAlterConfigsResponse](c, validate).Resources[0].ErrorCode,
			adminAlter(c, "plain", "cleanup.policy=shred"),
			adminAlter(c, "missing", "flush.ms=1"),
		}
		if want := []int16{0, kafka.CodeInvalidConfig, kafka.CodeUnknownTopicOrPartition}; !slices.Equal(got, want) {
			t.Errorf("codes = %v, want %v", got, want)
		}
		adminWantConfigs(c, "plain")
	})
}

func TestConcurrentConfigChangesAreAllKept(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		c, calls := w.dial(w.Nodes[0]), 0
		_, err := w.Nodes[0].API.Streams.Reconfigure(t.Context(), w.root, streamapi.ReconfigureRequest{Stream: api.StreamRef{Name: "t"}, Change: func(config api.StreamConfig) (api.StreamConfig, error) {
			if calls++; calls == 1 {
				adminAlter(c, "t", "flush.ms=1")
			}
			config.RetentionAge = time.Hour
			return config, nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		adminWantConfigs(c, "t", "flush.ms=1", "retention.ms=3600000")
	})
}

func TestBothProtocolsSeeAndKeepEachOthersSettings(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		adminSetDefaults(w, catalog.NamespaceConfig{Defaults: catalog.StreamConfig{RetentionAge: time.Hour}})
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("t", 1, "retention.ms=-1", "flush.ms=1"))
		for _, tc := range []struct {
			update    api.StreamSettings
			configs   string
			retention time.Duration
		}{
			{api.StreamSettings{ProducersMax: new(uint64(7)), SegmentAge: new(time.Hour)}, "retention.ms=-1", 0},
			{api.StreamSettings{RetentionAge: new(2 * time.Hour)}, "retention.ms=7200000", 2 * time.Hour},
			{api.StreamSettings{RetentionAge: new(time.Duration(0))}, "", time.Hour},
		} {
			if _, err := w.Nodes[0].API.Streams.Update(t.Context(), w.root, streamapi.UpdateStreamRequest{Stream: api.StreamRef{Name: "t"}, Settings: &tc.update}); err != nil {
				t.Fatal(err)
			}
			if code := adminAlter(c, "t", "preallocate=true"); code != 0 {
				t.Fatalf("changing another config: code %d", code)
			}
			adminWantConfigs(c, "t", strings.Fields(tc.configs+" flush.ms=1 preallocate=true segment.ms=3600000")...)
			if got := adminMustStream(w, "t").Effective; got.RetentionAge != tc.retention || got.ProducersMax != 7 || got.SegmentAge != time.Hour {
				t.Errorf("effective settings = %+v, want retention %v, 7 producers and segments of an hour", got, tc.retention)
			}
		}
	})
}

func TestAnUnlimitedTopicOutlivesTheRetentionOfItsNamespace(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		adminSetDefaults(w, catalog.NamespaceConfig{Defaults: catalog.StreamConfig{RetentionAge: time.Minute, RetentionRecords: 1}})
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("unlimited", 1, "retention.ms=-1"))
		adminCreate(c, adminTopic("inherits", 1))
		for _, topic := range []string{"unlimited", "inherits", "unlimited", "inherits"} {
			w.Archive(adminMustStream(w, topic).Shard(0), "a")
		}
		w.Advance(5 * time.Minute)
		if unlimited, inherits := adminStart(w, "unlimited"), adminStart(w, "inherits"); unlimited != 0 || inherits != 2 {
			t.Errorf("the topics start at %d and %d, want 0 and 2", unlimited, inherits)
		}
	})
}

// The leader is idle and shares objects, so nothing else makes it read the topic's settings before its timer runs out.
func TestARetentionThatAnotherBrokerLengthenedDeletesNothing(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		var shards []meta.ShardID
		for _, topic := range []string{"lengthened", "unchanged"} {
			adminCreate(w.dial(w.Nodes[0]), adminTopic(topic, 1, "retention.ms=120000"))
			shards = append(shards, adminMustStream(w, topic).Shard(0))
			w.Archive(shards[len(shards)-1], "a")
		}
		time.Sleep(90 * time.Second)
		if code := adminAlter(w.dial(w.Leader(shards[0]).Others()[0]), "lengthened", "retention.ms=-1"); code != 0 {
			t.Fatalf("changing the retention: code %d", code)
		}
		w.Advance(2 * time.Minute)
		if lengthened, unchanged := adminStart(w, "lengthened"), adminStart(w, "unchanged"); lengthened != 0 || unchanged != 1 {
			t.Errorf("the topics start at %d and %d, want 0 and 1", lengthened, unchanged)
		}
	})
}

func TestAnUndeletedTopicHasItsConfigs(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		configs := []string{"retention.ms=-1", "max.message.bytes=5000", "flush.ms=1"}
		c, service := w.dial(w.Nodes[0]), w.Nodes[0].API
		adminCreate(c, adminTopic("t", 1, configs...))
		w.Append(adminMustStream(w, "t").Shard(0), "a")
		snapshot, err := w.Nodes[0].Broker.Snapshots().TakeAndWait(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		do[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}})
		if out, err := service.Snapshots.Undelete(t.Context(), w.root, adminapi.UndeleteRequest{Snapshot: snapshot.ID.String(), Stream: "t", RequestID: "r"}); err != nil || !out.Done {
			t.Fatalf("undelete = %+v (error %v), want it done", out, err)
		}
		adminWantConfigs(c, "t", configs...)
	})
}

func TestDescribingATopicManyTimesStaysWithinTheMemory(t *testing.T) {
	bubble(t, settings{kafka: func(o *kafka.Options) { o.MemoryLimit = 1 << 20 }}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		counts := map[int16]int{}
		for _, resource := range do[*kmsg.DescribeConfigsResponse](w.dial(w.Nodes[0]), &kmsg.DescribeConfigsRequest{
			Resources: slices.Repeat([]kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}, 400),
		}).Resources {
			counts[resource.ErrorCode]++
		}
		if len(counts) != 2 || counts[0] == 0 || counts[kafka.CodeRequestTimedOut] == 0 {
			t.Errorf("resources by code = %v, want some answered and the rest refused as retriable", counts)
		}
	})
}
