package topicconfig

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// The topic configs that the code refers to by name.
const (
	CleanupPolicy     = "cleanup.policy"
	MinInSyncReplicas = "min.insync.replicas"
	// KafkaRules is the only config that Kafka does not have. It holds the stream's setting of that name.
	KafkaRules = "varve.kafka.rules"

	batchLimitKey = "max.message.bytes"
)

// never is the largest value of a time or a count, which Kafka uses for no limit.
const never = "9223372036854775807"

// Key is a config of a topic.
type Key struct {
	Name string
	valueType
	// Default is nil for a key that Kafka 4 does not have. Such a key is listed only where it is set.
	Default    *string
	BrokerName string   // The name of the default among a broker's configs.
	setting    *setting // Nil if no setting of the stream holds the value.
}

// valueType is the values that a config can have.
type valueType struct {
	Type kmsg.ConfigType
	// parse checks a value and returns its canonical text.
	parse func(string) (string, error)
}

// keys lists the configs of a topic in Kafka 4, by name. The defaults are those of Varve where
// a config has an effect, and otherwise those of Kafka.
var keys = func() []Key {
	long := func(least int64) valueType { return integerType(kmsg.ConfigTypeLong, least, math.MaxInt64) }
	integer := func(least, most int64) valueType { return integerType(kmsg.ConfigTypeInt, least, most) }
	boolean := valueType{kmsg.ConfigTypeBoolean, func(s string) (string, error) { return oneOf("true", "false")(strings.ToLower(s)) }}
	word := func(words ...string) valueType { return valueType{kmsg.ConfigTypeString, oneOf(words...)} }
	replicas := valueType{kmsg.ConfigTypeList, listOf(parseReplica)}
	return []Key{
		{CleanupPolicy, valueType{kmsg.ConfigTypeList, listOf(oneOf("compact", "delete"))}, new("delete"), "log.cleanup.policy", nil},
		{"compression.gzip.level", integer(-1, 9), new("-1"), "compression.gzip.level", nil},
		{"compression.lz4.level", integer(1, 17), new("9"), "compression.lz4.level", nil},
		{"compression.type", word("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"), new("producer"), "compression.type", nil},
		{"compression.zstd.level", integer(-131072, 22), new("3"), "compression.zstd.level", nil},
		{"delete.retention.ms", long(0), new("86400000"), "log.cleaner.delete.retention.ms", &deleteRetention},
		{"file.delete.delay.ms", long(0), new("60000"), "log.segment.delete.delay.ms", nil},
		{"flush.messages", long(1), new(never), "log.flush.interval.messages", nil},
		{"flush.ms", long(0), new(never), "log.flush.interval.ms", nil},
		{"follower.replication.throttled.replicas", replicas, new(""), "", nil},
		{"index.interval.bytes", integer(0, math.MaxInt32), new("4096"), "log.index.interval.bytes", nil},
		{"leader.replication.throttled.replicas", replicas, new(""), "", nil},
		{"local.retention.bytes", long(-2), new("-2"), "log.local.retention.bytes", nil},
		{"local.retention.ms", long(-2), new("-2"), "log.local.retention.ms", nil},
		{"max.compaction.lag.ms", long(1), new(never), "log.cleaner.max.compaction.lag.ms", nil},
		{batchLimitKey, integer(0, math.MaxInt32), new("1048588"), "message.max.bytes", &batchLimit},
		{"message.downconversion.enable", boolean, nil, "", nil},
		{"message.format.version", valueType{kmsg.ConfigTypeString, func(s string) (string, error) { return s, nil }}, nil, "", nil},
		{"message.timestamp.after.max.ms", long(0), new(never), "log.message.timestamp.after.max.ms", nil},
		{"message.timestamp.before.max.ms", long(0), new(never), "log.message.timestamp.before.max.ms", nil},
		{"message.timestamp.difference.max.ms", long(0), nil, "", nil},
		{"message.timestamp.type", word("CreateTime", "LogAppendTime"), new("CreateTime"), "log.message.timestamp.type", nil},
		{"min.cleanable.dirty.ratio", valueType{kmsg.ConfigTypeDouble, parseRatio}, new("0.5"), "log.cleaner.min.cleanable.ratio", nil},
		{"min.compaction.lag.ms", long(0), new("600000"), "log.cleaner.min.compaction.lag.ms", &compactionLag},
		{MinInSyncReplicas, integer(1, math.MaxInt32), new("1"), MinInSyncReplicas, nil},
		{"preallocate", boolean, new("false"), "log.preallocate", nil},
		{"remote.log.copy.disable", boolean, new("false"), "", nil},
		{"remote.log.delete.on.disable", boolean, new("false"), "", nil},
		{"remote.storage.enable", boolean, new("false"), "", nil},
		{"retention.bytes", long(math.MinInt64), new("-1"), "log.retention.bytes", &retentionBytes},
		{"retention.ms", long(-1), new("-1"), "log.retention.ms", &retentionAge},
		{"segment.bytes", integer(14, math.MaxInt32), new("67108864"), "log.segment.bytes", &segmentBytes},
		{"segment.index.bytes", integer(4, math.MaxInt32), new("10485760"), "log.index.size.max.bytes", nil},
		{"segment.jitter.ms", long(0), new("0"), "log.roll.jitter.ms", nil},
		{"segment.ms", long(1), new("600000"), "log.roll.ms", &segmentAge},
		{"unclean.leader.election.enable", boolean, new("false"), "unclean.leader.election.enable", nil},
		{KafkaRules, boolean, nil, "", nil},
	}
}()

// Keys returns the configs of a topic, ordered by name.
func Keys() iter.Seq[*Key] {
	return func(yield func(*Key) bool) {
		for i := range keys {
			if !yield(&keys[i]) {
				return
			}
		}
	}
}

// ValueIn returns the value that a stream's settings give the config. It reports false if they give it none.
func (k *Key) ValueIn(c catalog.StreamConfig) (string, bool) {
	if k.setting == nil {
		return "", false
	}
	n, isSet := k.setting.get(c)
	return strconv.FormatInt(n, 10), isSet
}

// Find returns the config with a name. The error is a [meta.ErrInvalid].
func Find(name string) (*Key, error) {
	i, ok := slices.BinarySearchFunc(keys, name, func(k Key, name string) int { return strings.Compare(k.Name, name) })
	if !ok {
		return nil, meta.Invalidf("unknown topic config %.200q", name)
	}
	return &keys[i], nil
}

// maxConfigValue bounds the work of parsing one value.
const maxConfigValue = 2048

// Canonical checks a client's value and returns the text to store. The error is a [meta.ErrInvalid].
func (k *Key) Canonical(value string) (string, error) {
	if len(value) > maxConfigValue {
		return "", meta.Invalidf("the value of config %s has %d bytes: the maximum is %d", k.Name, len(value), maxConfigValue)
	}
	text, err := k.parse(strings.TrimSpace(value))
	if err != nil {
		return "", meta.Invalidf("invalid value %.200q for config %s: %v", value, k.Name, err)
	}
	return text, nil
}

func integerType(kind kmsg.ConfigType, least, most int64) valueType {
	return valueType{kind, func(s string) (string, error) {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil || n < least || n > most {
			return "", fmt.Errorf("use a whole number from %d to %d", least, most)
		}
		return strconv.FormatInt(n, 10), nil
	}}
}

func oneOf(words ...string) func(string) (string, error) {
	return func(s string) (string, error) {
		if !slices.Contains(words, s) {
			return "", fmt.Errorf("use one of %s", strings.Join(words, ", "))
		}
		return s, nil
	}
}

// listOf parses a list that is separated by commas, and drops repeated items.
func listOf(parse func(string) (string, error)) func(string) (string, error) {
	return func(s string) (string, error) {
		var items []string
		for _, item := range SplitList(s) {
			item, err := parse(item)
			if err != nil {
				return "", err
			}
			if !slices.Contains(items, item) {
				items = append(items, item)
			}
		}
		return strings.Join(items, ","), nil
	}
}

// SplitList returns the items of a config whose value is a list.
func SplitList(s string) (items []string) {
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func parseReplica(s string) (string, error) {
	partition, broker, _ := strings.Cut(s, ":")
	_, partitionErr := strconv.ParseUint(partition, 10, 31)
	_, brokerErr := strconv.ParseUint(broker, 10, 31)
	if s != "*" && (partitionErr != nil || brokerErr != nil) {
		return "", errors.New("use * or a list of PARTITION:BROKER")
	}
	return s, nil
}

func parseRatio(s string) (string, error) {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.IsNaN(f) || f < 0 || f > 1 {
		return "", errors.New("use a number from 0 to 1")
	}
	if f == math.Trunc(f) {
		return strconv.FormatFloat(f, 'f', 1, 64), nil // Kafka prints 1.0.
	}
	return strconv.FormatFloat(f, 'g', -1, 64), nil
}
