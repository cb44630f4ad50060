package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// adminTopic returns a topic to create. Each config is "name=value", or a name with a null value.
func adminTopic(name string, partitions int32, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}
	for _, config := range configs {
		name, value := adminPair(config)
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
	}
	return t
}

func adminPair(config string) (name string, value *string) {
	if name, value, ok := strings.Cut(config, "="); ok {
		return name, &value
	}
	return config, nil
}

func adminText(s *string) string {
	if s == nil {
		return "(null)"
	}
	return *s
}

// adminCreate creates a topic that must not fail.
func adminCreate(c *client, topic kmsg.CreateTopicsRequestTopic) kmsg.CreateTopicsResponseTopic {
	c.t.Helper()
	got := do[*kmsg.CreateTopicsResponse](c, &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).Topics[0]
	if got.ErrorCode != 0 {
		c.t.Fatalf("creating %s: code %d: %s", topic.Topic, got.ErrorCode, adminText(got.ErrorMessage))
	}
	return got
}

func adminStream(w *world, name string) (api.Stream, error) {
	return w.Any().API.Streams.Get(w.t.Context(), w.root, name)
}

func adminMustStream(w *world, name string) api.Stream {
	w.t.Helper()
	st, err := adminStream(w, name)
	if err != nil {
		w.t.Fatal(err)
	}
	return st
}

func adminSetDefaults(w *world, config catalog.NamespaceConfig) {
	w.t.Helper()
	if _, err := w.Any().Catalog.Namespaces().Update(w.t.Context(), meta.DefaultNamespace, config, 0); err != nil {
		w.t.Fatal(err)
	}
}

func adminMetadata(c *client, topic string) kmsg.MetadataResponseTopic {
	c.t.Helper()
	return do[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).Topics[0]
}

func adminDeleteRecords(c *client, topic string, partition int32, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	c.t.Helper()
	return do[*kmsg.DeleteRecordsResponse](c, &kmsg.DeleteRecordsRequest{Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: offset}}},
	}}).Topics[0].Partitions[0]
}

func TestCreateTopicsReportsTheRealReplicationFactor(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		bubble(t, settings{brokers: brokers}, func(t *testing.T, w *world) {
			adminSetDefaults(w, catalog.NamespaceConfig{Shards: 5})
			c := w.dial(w.Nodes[0])
			for i, tc := range []struct {
				partitions, want int32
				factor           int16
			}{{-1, 5, -1}, {25, 25, int16(brokers)}, {50, 50, 1}, {256, 256, 1}} {
				topic := adminTopic(fmt.Sprint("Topic.", i), tc.partitions)
				topic.ReplicationFactor = tc.factor
				got, listed := adminCreate(c, topic), adminMetadata(c, topic.Topic)
				if got.NumPartitions != tc.want || int(got.ReplicationFactor) != brokers || got.TopicID != listed.TopicID {
					t.Errorf("created %d partitions with %d replicas and id %x, want %d, %d and %x", got.NumPartitions, got.ReplicationFactor, got.TopicID, tc.want, brokers, listed.TopicID)
				}
				if len(listed.Partitions) != int(tc.want) || len(listed.Partitions[0].Replicas) != brokers {
					t.Errorf("Metadata has %d partitions, want %d with %d replicas", len(listed.Partitions), tc.want, brokers)
				}
			}
		})
	}
}

func TestCreateTopicsAnswersAlikeWhenItOnlyValidates(t *testing.T) {
	assigned := func(name string, count int32, partitions ...int32) kmsg.CreateTopicsRequestTopic {
		topic := adminTopic(name, count)
		for _, p := range partitions {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1}})
		}
		return topic
	}
	cases := []struct {
		topic kmsg.CreateTopicsRequestTopic
		want  int16
	}{
		{adminTopic("twice", 1), kafka.CodeInvalidRequest},
		{adminTopic("good", 2, "retention.ms=-1"), 0},
		{assigned("assigned", -1, 1, 0), 0},
		{adminTopic("exists", 1), kafka.CodeTopicAlreadyExists},
		{adminTopic("a/b", 1), kafka.CodeInvalidTopic},
		{adminTopic("", 1), kafka.CodeInvalidTopic},
		{adminTopic("zero", 0), kafka.CodeInvalidPartitions},
		{adminTopic("negative", -2), kafka.CodeInvalidPartitions},
		{adminTopic("many", 257), kafka.CodeInvalidPartitions},
		{kmsg.CreateTopicsRequestTopic{Topic: "no-replicas", NumPartitions: 1}, kafka.CodeInvalidReplicationFactor},
		{assigned("both", 1, 0), kafka.CodeInvalidRequest},
		{assigned("gap", -1, 0, 2), kafka.CodeInvalidReplicaAssignment},
		{assigned("repeated", -1, 0, 0), kafka.CodeInvalidReplicaAssignment},
		{adminTopic("unknown", 1, "retention.days=1"), kafka.CodeInvalidConfig},
		{adminTopic("null", 1, "retention.ms"), kafka.CodeInvalidConfig},
		{adminTopic("text", 1, "retention.ms=soon"), kafka.CodeInvalidConfig},
		{adminTopic("range", 1, "retention.ms=-2"), kafka.CodeInvalidConfig},
		{adminTopic("ratio", 1, "min.cleanable.dirty.ratio=NaN"), kafka.CodeInvalidConfig},
		{adminTopic("policy", 1, "cleanup.policy=compact,shred"), kafka.CodeInvalidConfig},
		{adminTopic("time", 1, "message.timestamp.type=WallTime"), kafka.CodeInvalidConfig},
		{adminTopic("large", 1, "message.format.version="+strings.Repeat("%", 2000)), kafka.CodeInvalidConfig},
	}
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("exists", 1)
		c, request := w.dial(w.Nodes[0]), &kmsg.CreateTopicsRequest{Version: 7}
		for _, tc := range cases {
			request.Topics = append(request.Topics, tc.topic)
		}
		request.Topics = append(request.Topics, cases[0].topic)
		for _, request.ValidateOnly = range []bool{true, false} {
			response := do[*kmsg.CreateTopicsResponse](c, request)
			if len(response.Topics) != len(cases) {
				t.Fatalf("got %d results, want %d", len(response.Topics), len(cases))
			}
			for i, got := range response.Topics {
				want, partitions := cases[i].want, int32(-1)
				if want == 0 {
					partitions = 2
				}
				if got.ErrorCode != want || got.NumPartitions != partitions || (got.ErrorMessage == nil) != (want == 0) {
					t.Errorf("topic %q: code %d (%s) and %d partitions, want %d and %d", got.Topic, got.ErrorCode, adminText(got.ErrorMessage), got.NumPartitions, want, partitions)
				}
				if _, err := adminStream(w, got.Topic); (err == nil) != (got.Topic == "exists" || want == 0 && !request.ValidateOnly) {
					t.Errorf("topic %q with validate-only %t: looking it up afterwards: error = %v", got.Topic, request.ValidateOnly, err)
				}
			}
		}
	})
}

func TestDeleteTopicsByNameAndByID(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		old := adminCreate(c, adminTopic("a", 1, "flush.ms=5")).TopicID
		w.Append(adminMustStream(w, "a").Shard(0), "old")
		w.createTopic("default/x/y", 1)
		var got []int16
		for _, topic := range do[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 1, TopicNames: []string{"a", "missing", "x/y", "b", "b"}}).Topics {
			got = append(got, topic.ErrorCode)
		}
		if want := []int16{0, kafka.CodeUnknownTopicOrPartition, kafka.CodeUnknownTopicOrPartition, kafka.CodeInvalidRequest}; !slices.Equal(got, want) {
			t.Fatalf("codes by name = %v, want %v", got, want)
		}
		id := adminCreate(c, adminTopic("a", 1)).TopicID
		if st := adminMustStream(w, "a"); id == old || !st.Config.Equal(api.StreamConfig{}) || len(w.Read(st.Shard(0), 0)) != 0 {
			t.Errorf("the recreated topic has id %x and settings %+v, want a new id, no settings and no records", id, st.Config)
		}
		for _, tc := range []struct {
			topic kmsg.DeleteTopicsRequestTopic
			want  int16
		}{
			{kmsg.DeleteTopicsRequestTopic{TopicID: old}, kafka.CodeUnknownTopicID},
			{kmsg.DeleteTopicsRequestTopic{}, kafka.CodeInvalidRequest},
			{kmsg.DeleteTopicsRequestTopic{Topic: new("a"), TopicID: id}, kafka.CodeInvalidRequest},
			{kmsg.DeleteTopicsRequestTopic{TopicID: id}, 0},
		} {
			got := do[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{tc.topic}}).Topics[0]
			_, err := adminStream(w, "a")
			if got.ErrorCode != tc.want || got.TopicID != tc.topic.TopicID || (err != nil) != (tc.want == 0) || tc.want == 0 && adminText(got.Topic) != "a" {
				t.Errorf("deleting id %x: code %d, name %s, lookup error %v; want code %d", tc.topic.TopicID, got.ErrorCode, adminText(got.Topic), err, tc.want)
			}
		}
	})
}

func TestCreatePartitions(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("t", 2, "retention.ms=-1"))
		config := adminMustStream(w, "t").Config
		for _, tc := range []struct {
			topic           string
			count, assigned int32
			validate        bool
			code            int16
			after           int
		}{
			{"missing", 3, 0, false, kafka.CodeUnknownTopicOrPartition, 2},
			{"t", -1, 0, false, kafka.CodeInvalidPartitions, 2},
			{"t", 2, 0, false, kafka.CodeInvalidPartitions, 2},
			{"t", 257, 0, true, kafka.CodeInvalidPartitions, 2},
			{"t", 4, 1, false, kafka.CodeInvalidReplicaAssignment, 2},
			{"t", 4, 0, true, 0, 2},
			{"t", 4, 2, false, 0, 4},
			{"t", 256, 0, false, 0, 256},
		} {
			got := do[*kmsg.CreatePartitionsResponse](c, &kmsg.CreatePartitionsRequest{Version: 3, ValidateOnly: tc.validate, Topics: []kmsg.CreatePartitionsRequestTopic{
				{Topic: tc.topic, Count: tc.count, Assignment: slices.Repeat([]kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1}}}, int(tc.assigned))},
			}}).Topics[0]
			if after := len(adminMetadata(c, "t").Partitions); got.ErrorCode != tc.code || after != tc.after {
				t.Errorf("%+v: code %d (%s), %d partitions afterwards", tc, got.ErrorCode, adminText(got.ErrorMessage), after)
			}
		}
		got := adminMustStream(w, "t").Config
		got.Growths = nil
		if !got.Equal(config) {
			t.Errorf("settings after growing = %+v, want %+v", got, config)
		}
	})
}

func TestDeleteRecordsThroughLeaderAndFollower(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		for _, name := range []string{"leader", "follower"} {
			shard := w.createTopic(name, 2).Shard(0)
			w.Append(shard, "a", "b", "c", "d")
			n := w.Leader(shard)
			if name == "follower" {
				n = n.Others()[0]
			}
			c := w.dial(n)
			for _, tc := range []struct {
				partition   int32
				offset, low int64
				code        int16
			}{
				{0, 2, 2, 0}, {0, 1, 2, 0}, {0, 5, -1, kafka.CodeOffsetOutOfRange}, {0, -2, -1, kafka.CodeOffsetOutOfRange},
				{2, 0, -1, kafka.CodeUnknownTopicOrPartition}, {-1, 0, -1, kafka.CodeUnknownTopicOrPartition}, {0, -1, 4, 0}, {1, -1, 0, 0},
			} {
				if got := adminDeleteRecords(c, name, tc.partition, tc.offset); got.ErrorCode != tc.code || got.LowWatermark != tc.low {
					t.Errorf("through the %s, %+v: code %d, low watermark %d", name, tc, got.ErrorCode, got.LowWatermark)
				}
			}
			if ends, err := n.API.Records.CheckTail(t.Context(), w.root, api.ShardRef{Stream: api.StreamRef{Name: name}}); err != nil || ends.Start != 4 {
				t.Errorf("start of the shard = %d (error %v), want 4", ends.Start, err)
			}
		}
	})
}

func TestDeleteRecordsNeedsThePolicyDelete(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("compact", 1, "cleanup.policy=compact"))
		adminCreate(c, adminTopic("both", 1, "cleanup.policy=compact,delete"))
		for topic, want := range map[string]int16{"compact": kafka.CodePolicyViolation, "both": 0, "missing": kafka.CodeUnknownTopicOrPartition} {
			if got := adminDeleteRecords(c, topic, 0, -1).ErrorCode; got != want {
				t.Errorf("topic %s: code %d, want %d", topic, got, want)
			}
		}
	})
}

func TestDescribeLogDirsWakesNoShard(t *testing.T) {
	bubble(t, hibernating(), func(t *testing.T, w *world) {
		shard := w.createTopic("t", 2).Shard(1)
		w.createTopic("default/not/a-topic", 1)
		w.Archive(shard, strings.Repeat("x", 1000))
		asleep := func() bool {
			row, err := w.Nodes[0].Catalog.Shard(t.Context(), shard)
			return err == nil && row.State == catalog.ShardHibernating
		}
		w.awaitHibernation(shard)
		c := w.dial(w.Nodes[0])
		for want, topics := range map[string][]kmsg.DescribeLogDirsRequestTopic{
			"t/0 empty, t/1 full": nil,
			"":                    {},
			"t/1 full":            {{Topic: "t", Partitions: []int32{1, 7, -1}}, {Topic: "missing", Partitions: []int32{0}}, {Topic: "t", Partitions: []int32{1}}},
		} {
			response := do[*kmsg.DescribeLogDirsResponse](c, &kmsg.DescribeLogDirsRequest{Version: 4, Topics: topics})
			if len(response.Dirs) != 1 || response.Dirs[0].ErrorCode != 0 {
				t.Fatalf("directories = %+v, want one without an error", response.Dirs)
			}
			var got []string
			for _, topic := range response.Dirs[0].Topics {
				for _, p := range topic.Partitions {
					got = append(got, fmt.Sprintf("%s/%d %s", topic.Topic, p.Partition, map[bool]string{true: "empty", false: "full"}[p.Size == 0]))
				}
			}
			if got := strings.Join(got, ", "); got != want {
				t.Errorf("partitions = %q, want %q", got, want)
			}
		}
		if !asleep() {
			t.Error("the shard was woken")
		}
	})
}

func TestAdministrationNeedsTheVerbManage(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		for _, tc := range []struct {
			scope            string
			describe, change int16
		}{
			{"manage:default/other", kafka.CodeTopicAuthorizationFailed, kafka.CodeTopicAuthorizationFailed},
			{"read:default", 0, kafka.CodeTopicAuthorizationFailed},
			{"manage:default", 0, 0},
		} {
			c := w.dial(w.Nodes[0])
			c.login(w.token(tc.scope))
			if got := adminDescribe(c, kmsg.ConfigResourceTypeTopic, "t").ErrorCode; got != tc.describe {
				t.Errorf("%s: DescribeConfigs has code %d, want %d", tc.scope, got, tc.describe)
			}
			got := []int16{
				do[*kmsg.CreateTopicsResponse](c, &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{adminTopic("new", 1)}}).Topics[0].ErrorCode,
				adminAlter(c, "t", "flush.ms=1"),
				adminReplace(c, "t"),
				do[*kmsg.CreatePartitionsResponse](c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}}).Topics[0].ErrorCode,
				adminDeleteRecords(c, "t", 0, -1).ErrorCode,
				do[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}}).Topics[0].ErrorCode,
			}
			if want := slices.Repeat([]int16{tc.change}, len(got)); !slices.Equal(got, want) {
				t.Errorf("%s: codes of the changes = %v, want %v", tc.scope, got, want)
			}
		}
	})
}

func TestCreateTopicsCreatesTheNamespaceForACallerWhoMayManageIt(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		for scope, want := range map[string]int16{"manage:shop/t": kafka.CodeUnknownTopicOrPartition, "manage:bank": 0} {
			c := w.dial(w.Nodes[0])
			c.login(w.token(scope))
			for _, dryRun := range []bool{true, false} {
				r := &kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: dryRun, Topics: []kmsg.CreateTopicsRequestTopic{adminTopic("t", 1)}}
				if got := do[*kmsg.CreateTopicsResponse](c, r).Topics[0].ErrorCode; got != want {
					t.Errorf("with %s, dry run %t: code %d, want %d", scope, dryRun, got, want)
				}
			}
		}
	})
}

func TestACompactedTopicThatGainsPartitionsIsNeverATable(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("t", 1, "cleanup.policy=compact"))
		w.createWith("default/table", api.StreamConfig{Compact: true, Table: true})
		adminAlter(c, "table", "segment.ms=5000")
		for topic, want := range map[string]int16{"t": 0, "table": kafka.CodeInvalidPartitions} {
			r := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}}}
			if got := do[*kmsg.CreatePartitionsResponse](c, r).Topics[0].ErrorCode; got != want {
				t.Fatalf("growing %s: code %d, want %d", topic, got, want)
			}
		}
		adminReplace(c, "t", "cleanup.policy=compact", "segment.ms=5000")
		w = w.restoredFromBucket(w.snapshotForRestore())
		st := adminMustStream(w, "t")
		_, err := w.Any().API.Streams.Update(t.Context(), w.root, streamapi.UpdateStreamRequest{
			Stream: streamRef(st.Shard(0)), Settings: &api.StreamSettings{Table: new(true)},
		})
		_, answer := w.Any().CallJSON("TableService/ListKeys", `{"table":"t"}`)
		if st.Shards != 2 || err == nil || !strings.Contains(answer, "gained shards") {
			t.Errorf("with %d shards, marking a table gives %v and listing its keys %s, want 2 shards and two refusals", st.Shards, err, answer)
		}
	})
}
