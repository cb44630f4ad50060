package topicconfig

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// described returns what Kafka 4 reports for a topic that sets some configs, each as "name=value".
func described(set ...string) map[string]string {
	configs := map[string]string{}
	for k := range Keys() {
		if k.Default != nil {
			configs[k.Name] = *k.Default
		}
	}
	maps.Copy(configs, map[string]string{
		"retention.ms": "604800000", "segment.ms": "604800000", "segment.bytes": "1073741824",
		"min.compaction.lag.ms": "0", "message.timestamp.after.max.ms": "3600000",
	})
	for _, pair := range set {
		name, value, _ := strings.Cut(pair, "=")
		configs[name] = value
	}
	return configs
}

func TestFromKafkaInheritsNoLimit(t *testing.T) {
	const week = 7 * 24 * time.Hour
	namespace := catalog.StreamConfig{RetentionAge: time.Hour, RetentionBytes: 1 << 21, RetentionRecords: 5, MaxRecordBytes: 1 << 10}
	type limits struct {
		age, lag       time.Duration
		bytes, records int64
	}
	for set, want := range map[string]limits{
		"":                                      {age: week},
		"retention.ms=-1":                       {},
		"retention.bytes=4194304":               {age: week, bytes: 4 << 20},
		"cleanup.policy=":                       {},
		"cleanup.policy=compact":                {lag: 10 * time.Minute},
		"cleanup.policy=compact,delete":         {age: week, lag: 10 * time.Minute},
		"cleanup.policy=compact segment.ms=100": {lag: time.Second},
		"cleanup.policy=compact min.compaction.lag.ms=5000": {lag: 5 * time.Second},
	} {
		config, _, err := FromKafka(described(strings.Fields(set)...))
		if err != nil {
			t.Fatalf("%q: %v", set, err)
		}
		c := config.Over(namespace)
		if got := (limits{c.RetentionAge, c.CompactionLag, c.RetentionBytes, c.RetentionRecords}); got != want {
			t.Errorf("%q: limits = %+v, want %+v", set, got, want)
		}
		if !c.KafkaRules || c.BatchLimit() != 1048588 || c.MaxRecordBytes != 1048588 {
			t.Errorf("%q: settings = %+v, want Kafka's rules and Kafka's limit on a batch and a value", set, c)
		}
	}
}

func TestFromKafkaKeepsTheRetentionForALaterPolicy(t *testing.T) {
	config, _, err := FromKafka(described("cleanup.policy=compact"))
	if err != nil {
		t.Fatal(err)
	}
	configs := Of(config)
	configs[CleanupPolicy] = "delete"
	if got := configs.ApplyTo(config); got.RetentionAge != 7*24*time.Hour || !got.UnlimitedBytes || !got.KafkaRules {
		t.Errorf("settings after the change = %+v, want Kafka's rules and a retention of 7 days", got)
	}
}

func TestFromKafkaNamesTheDifferences(t *testing.T) {
	for set, want := range map[string]string{
		"": "",
		"message.format.version=2.8-IV1 message.downconversion.enable=true message.timestamp.difference.max.ms=" + never: "",
		"compression.type=zstd message.timestamp.type=LogAppendTime segment.bytes=1048576 delete.retention.ms=-1":        "",
		"retention.ms=1000 retention.bytes=10 max.message.bytes=20000000":                                                "max.message.bytes retention.bytes retention.ms",
		"min.insync.replicas=2 flush.ms=1 segment.ms=3600000":                                                            "flush.ms min.insync.replicas segment.ms",
		"confluent.value.schema.validation=true confluent.key.schema.validation=false":                                   "confluent.value.schema.validation",
		"compression.type=brotli message.format.version=0.10.2-IV0":                                                      "compression.type message.format.version",
	} {
		effective := described(strings.Fields(set)...)
		_, differences, err := FromKafka(effective)
		if err != nil {
			t.Fatalf("%q: %v", set, err)
		}
		var got []string
		for _, d := range differences {
			got = append(got, d.Config)
			if d.Value != effective[d.Config] || !strings.HasSuffix(d.Effect, ".") {
				t.Errorf("%q: difference = %+v, want the topic's value and a sentence", set, d)
			}
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%q: differences = %v, want %q", set, got, want)
		}
	}
}

func TestFromKafkaStoresOnlyWhatHasAnEffect(t *testing.T) {
	effective := described("compression.type=lz4", "leader.replication.throttled.replicas="+strings.Repeat("1:2,", 2000))
	for i := range 500 {
		effective[fmt.Sprint("vendor.option.", i)] = "on"
	}
	config, _, err := FromKafka(effective)
	if err != nil {
		t.Fatal(err)
	}
	const want = "compression.type=lz4&message.timestamp.after.max.ms=3600000&retention.bytes=-1&retention.ms=604800000"
	if config.Properties.String() != want {
		t.Errorf("properties = %q, want %q", config.Properties, want)
	}
}

func TestFromKafkaRefusesAnUnknownPolicy(t *testing.T) {
	if _, _, err := FromKafka(described("cleanup.policy=archive")); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("error = %v, want meta.ErrInvalid", err)
	}
}
