package catalog

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"github.com/varve-io/varve/meta"
)

// StreamConfig is a stream's settings. A zero field means "as the namespace
// says", there "as the server says". Changing it never touches stored data.
//
// Copies of the settings share their slices and their map, and caches hand them to many goroutines. So those are
// replaced, and never changed in place.
type StreamConfig struct {
	SegmentBytes   int64         `json:"segment_bytes,omitempty"`    // seal at this size: 1 MiB to 4 GiB
	SegmentAge     time.Duration `json:"segment_age,omitempty"`      // seal at this age, in nanoseconds: 1 s to 30 days
	MaxRecordBytes int64         `json:"max_record_bytes,omitempty"` // largest value: 1 KiB to 4 MiB
	ProducersMax   int64         `json:"producers_max,omitempty"`    // entries of the client table: 1 to 1,000,000

	// What is kept of a shard's past, by whole segments: no more than any of these asks for.
	RetentionAge     time.Duration `json:"retention_age,omitempty"`     // in nanoseconds: 1 min to 100 years
	RetentionBytes   int64         `json:"retention_bytes,omitempty"`   // 1 MiB and up
	RetentionRecords int64         `json:"retention_records,omitempty"` // 1 and up

	// Compact keeps only the newest record of each key. It changes only together with CompactionChanged.
	// It and the settings below belong to a stream alone, and are never inherited.
	Compact         bool          `json:"compact,omitempty"`
	CompactionLag   time.Duration `json:"compaction_lag,omitempty"`   // younger records are not removed: 1 s to 100 years
	DeleteRetention time.Duration `json:"delete_retention,omitempty"` // how long a null value outlives the older values: 1 s to 100 years
	IndexBytes      int64         `json:"index_bytes,omitempty"`      // memory for the keys of one shard of a table: 1 KiB to 1 GiB

	// The settings below are made through the Kafka protocol. They belong to a stream alone.
	UnlimitedAge   bool       `json:"unlimited_age,omitempty"`   // no retention by age or by count is inherited
	UnlimitedBytes bool       `json:"unlimited_bytes,omitempty"` // no retention by size or by count is inherited
	MaxBatchBytes  int64      `json:"max_batch_bytes,omitempty"` // see [StreamConfig.BatchLimit]: 1 B to 16 MiB
	Properties     Properties `json:"properties,omitempty"`

	// The fields below belong to a stream alone, and [Streams.Update] keeps them.
	ContentType string        `json:"content_type,omitempty"` // the media type of the records: at most 256 bytes
	TTL         time.Duration `json:"ttl,omitempty"`          // delete the stream when it is unused for this long: 1 ms to 100 years
	ExpiresAt   meta.Micros   `json:"expires_at,omitempty"`   // delete the stream at this time
	Closed      bool          `json:"closed,omitempty"`       // every shard is closed; see [Streams.NoteClosed]

	// Table marks a compacted stream that is used as a table. It refuses records that the table would
	// ignore, and its keys expire without a client's call.
	Table bool `json:"table,omitempty"`
	// AckArchive acknowledges an append only once it is in the bucket.
	AckArchive bool `json:"ack_archive,omitempty"`
	// KeysMoved says that a compacted stream has gained shards, so it cannot be used as a table. Only
	// [Streams.Grow] sets it.
	KeysMoved bool `json:"keys_moved,omitempty"`
	// CompactionChanged says that Compact has been turned on or off, so the stream may have gaps and cannot
	// be used as a table. It is never unset.
	CompactionChanged bool `json:"compaction_changed,omitempty"`

	// KafkaRules turns on those rules of Kafka under which records can be removed sooner than under Varve's own.
	// RetentionAge counts from the records' timestamps, compaction removes records without a key, and the
	// topic's compression.type applies even if it makes a batch larger.
	KafkaRules bool `json:"kafka_rules,omitempty"`
	// [Streams.Update] keeps TimestampChanges, and adds to it.
	TimestampChanges TimestampChanges `json:"timestamp_changes,omitempty"`

	Feed FeedConfig `json:"feed,omitzero"`
	// Recovered is set by an undelete or an adoption in a namespace with feeds.
	// [Streams.Update] keeps it.
	Recovered RecoveredOffsets `json:"recovered,omitempty"`

	Migration MigrationConfig `json:"migration,omitzero"`

	// The fields below need [FeatureSafeDefaults], and [Streams.Update] keeps them.

	// UnfencedFrom, unless it is 0, is the first of the added shards that have yet to inherit the fence of the earlier
	// ones. They take no append until then. [Streams.Grow] sets it, and [Streams.NoteFenceInherited] removes it.
	UnfencedFrom uint32 `json:"unfenced_from,omitempty"`
	// Growths is set by [Streams.Grow]. Read it with [StreamRow.Growths].
	Growths GrowthRecords `json:"growths,omitempty"`
	// Ancestors are set by an undelete. The ids of jobs depend on them.
	Ancestors Ancestors `json:"ancestors,omitempty"`
}

// NamespaceConfig is a namespace's settings.
type NamespaceConfig struct {
	CreateOnAppend bool         `json:"create_on_append,omitempty"` // an append to an unknown name creates it
	CreateOnRead   bool         `json:"create_on_read,omitempty"`   // so does a read
	Shards         uint32       `json:"shards,omitempty"`           // of streams created without a number; 0 means 1
	Defaults       StreamConfig `json:"defaults"`
	// DefaultTTL is copied to a stream when it is created, so a change affects no existing one.
	DefaultTTL time.Duration `json:"default_ttl,omitempty"`
	// RequireGroupScopes keeps tokens without a group scope from using groups and queues.
	RequireGroupScopes bool `json:"require_group_scopes,omitempty"`
}

// Over fills c's zero fields from the layer below. A compacted stream inherits no retention.
func (c StreamConfig) Over(below StreamConfig) StreamConfig {
	if c.Compact {
		c, below = c.compactedOver(below)
	}
	if c.IsFeed() {
		below = feedDefaults(below)
	}
	below = c.inheritable(below)
	if c.SegmentBytes == 0 {
		c.SegmentBytes = below.SegmentBytes
	}
	if c.SegmentAge == 0 {
		c.SegmentAge = below.SegmentAge
	}
	if window := c.CompactionWindow(); window > 0 { // Only archived records are compacted.
		c.SegmentAge = min(c.SegmentAge, max(window/4, time.Second))
	}
	if c.MaxRecordBytes == 0 {
		c.MaxRecordBytes = below.MaxRecordBytes
	}
	if c.ProducersMax == 0 {
		c.ProducersMax = below.ProducersMax
	}
	if c.RetentionAge == 0 {
		c.RetentionAge = below.RetentionAge
	}
	if c.RetentionBytes == 0 {
		c.RetentionBytes = below.RetentionBytes
	}
	if c.RetentionRecords == 0 {
		c.RetentionRecords = below.RetentionRecords
	}
	return c
}

// Validate checks every field that is set. The error is a [meta.ErrInvalid].
func (c StreamConfig) Validate() error {
	size := quantity{formatSize, "small", "large"}
	age := quantity{formatAge, "short", "long"}
	count := quantity{func(n int64) string { return strconv.FormatInt(n, 10) }, "small", "large"}
	return cmp.Or(
		size.check("segment_bytes", c.SegmentBytes, 1<<20, 4<<30),
		age.check("segment_age", int64(c.SegmentAge), int64(time.Second), int64(30*day)),
		size.check("max_record_bytes", c.MaxRecordBytes, 1<<10, 4<<20),
		count.check("producers_max", c.ProducersMax, 1, 1_000_000),
		age.check("retention_age", int64(c.RetentionAge), int64(time.Minute), int64(100*365*day)),
		size.check("retention_bytes", c.RetentionBytes, 1<<20, math.MaxInt64),
		count.check("retention_records", c.RetentionRecords, 1, math.MaxInt64),
		c.validateCompaction(),
		age.check("compaction_lag", int64(c.CompactionLag), int64(time.Second), int64(100*365*day)),
		age.check("delete_retention", int64(c.DeleteRetention), int64(time.Second), int64(100*365*day)),
		size.check("index_bytes", c.IndexBytes, 1<<10, 1<<30),
		size.check("max_batch_bytes", c.MaxBatchBytes, 1, maxBatchLimit),
		c.validateTopic(),
		c.validateHTTP(),
		c.validateFeed(),
	)
}

// Validate checks every field that is set. The error is a [meta.ErrInvalid].
func (c NamespaceConfig) Validate() error {
	if c.Shards > meta.MaxShards {
		return invalidSetting("default_shards", "%d is too large: the maximum is %d", c.Shards, meta.MaxShards)
	}
	if c.Defaults.Compact {
		return meta.Invalidf("compact cannot be a namespace's default: set it on each stream")
	}
	if c.Defaults.AckArchive {
		return meta.Invalidf("ack_archive cannot be a namespace's default: set it on each stream")
	}
	if c.Defaults.hasTopicSettings() {
		return meta.Invalidf("an unlimited retention and the settings of a Kafka topic cannot be a namespace's defaults: set them on each stream")
	}
	if c.Defaults.hasHTTPSettings() {
		return meta.Invalidf("a content type or an expiry cannot be a namespace's default: set it on each stream")
	}
	return cmp.Or(checkTTL("default_ttl", c.DefaultTTL), c.Defaults.Validate())
}
