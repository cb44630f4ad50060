package kafka

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The topic configs that the code refers to by name.
const (
	cleanupPolicyKey = "cleanup.policy"
	batchLimitKey    = "max.message.bytes"
	minInSyncKey     = "min.insync.replicas"
)

// configKey is a config of a topic.
type configKey struct {
	name string
	valueType
	// fallback is the default. A key without one is from an older Kafka, and is listed only where it is set.
	fallback *string
	broker   string   // The name of the default among a broker's configs.
	setting  *setting // Nil if no setting of the stream holds the value.
}

// valueType is the values that a config can have.
type valueType struct {
	kind kmsg.ConfigType
	// parse checks a value and returns its canonical text.
	parse func(string) (string, error)
}

// configKeys lists the configs of a topic in Kafka 4, by name. The defaults are those of Varve where
// a config has an effect, and otherwise those of Kafka.
var configKeys = func() []configKey {
	const never = "9223372036854775807"
	long := func(least int64) valueType { return integerType(kmsg.ConfigTypeLong, least, math.MaxInt64) }
	integer := func(least, most int64) valueType { return integerType(kmsg.ConfigTypeInt, least, most) }
	boolean := valueType{kmsg.ConfigTypeBoolean, func(s string) (string, error) { return oneOf("true", "false")(strings.ToLower(s)) }}
	word := func(words ...string) valueType { return valueType{kmsg.ConfigTypeString, oneOf(words...)} }
	replicas := valueType{kmsg.ConfigTypeList, listOf(parseReplica)}
	return []configKey{
		{cleanupPolicyKey, valueType{kmsg.ConfigTypeList, listOf(oneOf("compact", "delete"))}, new("delete"), "log.cleanup.policy", nil},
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
		{minInSyncKey, integer(1, math.MaxInt32), new("1"), minInSyncKey, nil},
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
	}
}()

// findConfigKey returns the config with a name. The error maps to INVALID_CONFIG.
func findConfigKey(name string) (*configKey, error) {
	i, ok := slices.BinarySearchFunc(configKeys, name, func(k configKey, name string) int { return strings.Compare(k.name, name) })
	if !ok {
		return nil, refuse(CodeInvalidConfig, "unknown topic config %.200q", name)
	}
	return &configKeys[i], nil
}

// maxConfigValue bounds the work of parsing one value.
const maxConfigValue = 2048

// canonical checks a client's value and returns the text to store. The error maps to INVALID_CONFIG.
func (k *configKey) canonical(value string) (string, error) {
	if len(value) > maxConfigValue {
		return "", refuse(CodeInvalidConfig, "the value of config %s has %d bytes: the maximum is %d", k.name, len(value), maxConfigValue)
	}
	text, err := k.parse(strings.TrimSpace(value))
	if err != nil {
		return "", refuse(CodeInvalidConfig, "invalid value %.200q for config %s: %v", value, k.name, err)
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
		for _, item := range splitList(s) {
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

func splitList(s string) (items []string) {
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
