package catalog

import "github.com/varve-io/varve/meta"

const (
	// defaultBatchLimit is Kafka's default for max.message.bytes: 1 MiB and the 12 bytes that
	// precede the part of a batch which its length field counts.
	defaultBatchLimit = 1<<20 + 12
	// maxBatchLimit is the highest limit. One above largeBatch raises the format level of the row.
	largeBatch, maxBatchLimit = 4 << 20, 16 << 20
	// maxProperties is small because every archive mark and manifest repeats the stream's row.
	maxProperties = 4 << 10
)

// BatchLimit returns the size of the largest batch that a Kafka client may append to a stream with
// these effective settings. Without MaxBatchBytes it is Kafka's default, or more if the stream
// allows larger values.
func (c StreamConfig) BatchLimit() int {
	if c.MaxBatchBytes != 0 {
		return int(c.MaxBatchBytes)
	}
	return int(min(max(c.MaxRecordBytes, defaultBatchLimit), largeBatch))
}

// inheritable returns the settings of the layer below as they apply to c. An unlimited retention
// also excludes an inherited retention by count, which a Kafka client can neither see nor lift.
// So do Kafka's rules.
// An inherited limit on values does not refuse a value that fits into the stream's own batch limit.
func (c StreamConfig) inheritable(below StreamConfig) StreamConfig {
	if c.UnlimitedAge {
		below.RetentionAge, below.RetentionRecords = 0, 0
	}
	if c.UnlimitedBytes {
		below.RetentionBytes, below.RetentionRecords = 0, 0
	}
	if c.KafkaRules {
		below.RetentionRecords = 0
	}
	if below.MaxRecordBytes != 0 {
		below.MaxRecordBytes = max(below.MaxRecordBytes, c.MaxBatchBytes)
	}
	return below
}

// hasTopicSettings reports whether c has a setting that only Kafka topics have.
func (c StreamConfig) hasTopicSettings() bool {
	return c.UnlimitedAge || c.UnlimitedBytes || c.MaxBatchBytes != 0 || len(c.Properties) > 0 || c.CompactionChanged || c.followsKafka()
}

// followsKafka reports whether c has a setting that makes it treat its records as Kafka does.
func (c StreamConfig) followsKafka() bool { return c.KafkaRules || len(c.TimestampChanges) > 0 }

func (c StreamConfig) validateTopic() error {
	switch {
	case c.UnlimitedAge && c.RetentionAge != 0:
		return invalidSetting("retention_age", "cannot be both set and unlimited")
	case c.UnlimitedBytes && c.RetentionBytes != 0:
		return invalidSetting("retention_bytes", "cannot be both set and unlimited")
	}
	if size := len(c.Properties.String()); size > maxProperties {
		return meta.Invalidf("the topic's configs have %d bytes: the maximum is %d", size, maxProperties)
	}
	return nil
}
