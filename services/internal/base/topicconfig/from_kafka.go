package topicconfig

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
)

// Difference is a config of a topic in another cluster that has no effect in Varve, or a rounded one.
type Difference struct {
	Config, Value string
	Effect        string // A short sentence that says what Varve does instead.
}

const noEffect = "It has no effect."

// FromKafka returns the settings with which a stream treats its records as a topic of Kafka does, whatever the
// defaults of its namespace and its server are. Effective holds every config that DescribeConfigs reports
// for the topic, including the defaults. The differences are ordered by name.
//
// It fails only if it cannot tell which records the topic keeps.
func FromKafka(effective map[string]string) (catalog.StreamConfig, []Difference, error) {
	// A stream would inherit these, so they are set even at Kafka's default. A limit that is not reported keeps all records.
	configs := Configs{KafkaRules: "true", "retention.ms": "-1", "retention.bytes": "-1", batchLimitKey: "1048588"}
	var differences []Difference
	for _, name := range slices.Sorted(maps.Keys(effective)) {
		effect, err := configs.adopt(name, effective[name])
		if err != nil {
			return catalog.StreamConfig{}, nil, err
		}
		if effect != "" {
			differences = append(differences, Difference{Config: name, Value: effective[name], Effect: effect})
		}
	}
	// Kafka has no lag by default, but it never compacts the open segment. Varve's default lag takes the
	// place of that, unless the topic closes its segments sooner.
	if _, hasLag := configs["min.compaction.lag.ms"]; !hasLag && configs["segment.ms"] != "" {
		configs["min.compaction.lag.ms"] = "0"
	}
	config := configs.ApplyTo(catalog.StreamConfig{})
	if err := config.Validate(); err != nil {
		return catalog.StreamConfig{}, nil, err
	}
	return config, differences, nil
}

// adopt adds a config of another cluster if it has an effect. It returns the [Difference.Effect], or "" if there is no difference.
func (t Configs) adopt(name, value string) (effect string, _ error) {
	k, err := Find(name)
	if err != nil {
		return effectOfUnknown(name, value), nil
	}
	text, err := k.Canonical(standardValue(name, value))
	if err != nil {
		if decidesRemoval(name) {
			return "", err
		}
		return "Varve does not know this value, and ignores it.", nil
	}
	if _, required := t[name]; !required && isKafkaDefault(k, text) {
		return "", nil
	}
	stored, effect := effectOf(name, text)
	if stored && name != KafkaRules {
		t[name] = text
	}
	return effect, nil
}

// standardValue translates the values that other servers report and that Kafka does not accept in a topic's config.
func standardValue(name, value string) string {
	negative := strings.HasPrefix(value, "-")
	switch {
	case negative && name == "retention.ms":
		return "-1"
	case negative && name == "delete.retention.ms": // Redpanda then keeps null values for ever.
		return never
	case value == "none" && name == "compression.type":
		return "uncompressed"
	}
	return value
}

// decidesRemoval reports whether ignoring a config could remove records that the topic keeps.
func decidesRemoval(name string) bool {
	switch name {
	case CleanupPolicy, "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms":
		return true
	}
	return false
}

func isKafkaDefault(k *Key, text string) bool {
	switch k.Name {
	case "min.compaction.lag.ms":
		return text == "0"
	case "segment.ms":
		return text == "604800000"
	case "segment.bytes":
		return text == "1073741824"
	case "message.timestamp.difference.max.ms":
		return text == never
	case "message.downconversion.enable":
		return text == "true"
	case "message.format.version": // The default is the broker's version. All versions from 0.11 on have one format.
		return !strings.HasPrefix(text, "0.") || strings.HasPrefix(text, "0.11")
	}
	return k.Default != nil && text == *k.Default
}

// effectOf reports whether Varve uses a valid config, and how its effect differs from that in Kafka.
func effectOf(name, text string) (used bool, effect string) {
	n, _ := strconv.ParseInt(text, 10, 64) // It is used only for the configs that are numbers.
	switch name {
	case "retention.ms":
		if 0 <= n && n < time.Minute.Milliseconds() {
			return true, "Records are kept for at least 1 minute."
		}
	case "retention.bytes":
		if 0 <= n && n < 1<<20 {
			return true, "Each partition keeps at least 1 MiB."
		}
	case "delete.retention.ms", "min.compaction.lag.ms", catalog.MaxCompactionLagProperty:
		if n < time.Second.Milliseconds() {
			return true, "It is rounded up to 1 second."
		}
	case batchLimitKey:
		if n > batch.MaxRaw {
			return true, fmt.Sprintf("A batch can have at most %d MiB.", batch.MaxRaw>>20)
		}
	case "segment.ms":
		if n >= usualSegmentAge.Milliseconds() {
			return false, "It has no effect, because Varve closes segments sooner."
		}
		if n < time.Second.Milliseconds() {
			return true, "It is rounded up to 1 second."
		}
	case "segment.bytes":
		if n >= usualSegmentBytes {
			return false, "It has no effect, because Varve writes smaller segments."
		}
		if n < 1<<20 {
			return true, "It is rounded up to 1 MiB."
		}
	case "compression.zstd.level", "compression.lz4.level":
		return true, "It selects the nearest level of Varve's compressor."
	case "min.cleanable.dirty.ratio":
		if ratio, _ := strconv.ParseFloat(text, 64); ratio > 0.5 {
			return true, "Varve compacts a partition at the latest when about half of it is new."
		}
	case MinInSyncReplicas:
		return false, "It has no effect, because acks=all always waits for a majority of the replicas."
	case CleanupPolicy, KafkaRules, "compression.type", "compression.gzip.level", "message.timestamp.type",
		"message.timestamp.after.max.ms", "message.timestamp.before.max.ms", "message.timestamp.difference.max.ms":
	default:
		return false, noEffect
	}
	return true, ""
}

// effectOfUnknown returns the effect of a config that Apache Kafka does not have. Its default is not known,
// so it is a difference unless its value turns it off.
func effectOfUnknown(name, value string) string {
	switch strings.ToLower(value) {
	case "", "false", "none", "disabled", "0", "-1", never:
		return ""
	}
	if strings.HasSuffix(name, ".validation") {
		return "It has no effect, because Varve does not check records against a schema."
	}
	return noEffect
}
