package catalog

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
)

// The settings of a compacted stream that has none of its own.
const (
	defaultCompactionLag   = 10 * time.Minute
	defaultDeleteRetention = 24 * time.Hour
	defaultIndexBytes      = 256 << 20
)

// compactionLevel is the format level of a stream row that has the settings of compaction, Kafka or HTTP.
const compactionLevel = 2

// compactedOver is [StreamConfig.Over] for a compacted stream. It inherits no retention, which
// would delete the only record of a key.
func (c StreamConfig) compactedOver(below StreamConfig) (_, inherited StreamConfig) {
	if limit := c.MaxCompactionLag(); limit != 0 && c.CompactionLag == 0 {
		c.CompactionLag = min(max(limit/2, time.Second), defaultCompactionLag)
	}
	c = c.withTableLag()
	c.CompactionLag = cmp.Or(c.CompactionLag, defaultCompactionLag)
	c.DeleteRetention = cmp.Or(c.DeleteRetention, defaultDeleteRetention)
	c.IndexBytes = cmp.Or(c.IndexBytes, defaultIndexBytes)
	below.RetentionAge, below.RetentionBytes, below.RetentionRecords = 0, 0, 0
	return c, below
}

// EverCompacted reports whether compaction may have removed some of the stream's records.
func (c StreamConfig) EverCompacted() bool { return c.Compact || c.CompactionChanged }

// validateCompaction refuses the settings of a compacted stream on any other stream.
func (c StreamConfig) validateCompaction() error {
	var name string
	switch {
	case c.Table && c.KeysMoved:
		return meta.Invalidf("a stream that has gained shards cannot become a table: create a table and copy the keys")
	case c.Table && c.CompactionChanged:
		return meta.Invalidf("the compaction of a table must always have been on: create a table and copy the keys")
	case c.Compact:
		return nil
	case c.CompactionLag != 0:
		name = "compaction_lag"
	case c.DeleteRetention != 0:
		name = "delete_retention"
	case c.IndexBytes != 0:
		name = "index_bytes"
	case c.KeysMoved:
		name = "keys_moved"
	case c.Table:
		name = "table"
	default:
		return nil
	}
	return invalidSetting(name, "applies only to a compacted stream: create one with `varve stream create --compact`")
}

// level returns the format level of a stream row with these settings.
func (c StreamConfig) level() uint16 {
	if c.Feed.Creator != "" || c.Feed.Paused {
		return safeDefaultsLevel
	}
	if len(c.Ancestors) > 0 {
		return safeDefaultsLevel
	}
	if c.UnfencedFrom != 0 || len(c.Growths) > 0 {
		return safeDefaultsLevel
	}
	if !c.Migration.IsZero() {
		return migrationLevel
	}
	if c.followsKafka() {
		return migrationLevel
	}
	if len(c.Recovered) > 0 || len(c.Feed.Earlier) > 0 || len(c.Feed.Origins) > 0 {
		return feedSourceLevel
	}
	if c.IsFeed() {
		return historyLevel
	}
	if c.Table || c.AckArchive || c.KeysMoved || c.CompactionChanged || c.MaxBatchBytes > largeBatch {
		return recoveryLevel
	}
	if c.Compact || c.hasTopicSettings() || c.hasHTTPSettings() {
		return compactionLevel
	}
	return Level
}
