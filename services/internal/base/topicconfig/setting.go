package topicconfig

import (
	"strconv"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
)

const (
	longestAge = 100 * 365 * 24 * time.Hour
	// Kafka's segments are files, and large ones are harmless. Varve's are uploads, and large
	// ones delay the archive. So only values below these defaults of a server have an effect.
	usualSegmentAge   = 10 * time.Minute
	usualSegmentBytes = 64 << 20
)

// setting is the part of a stream's settings that holds the value of a config.
type setting struct {
	// applies reports whether the config has an effect under a cleanup policy. Nil means always.
	applies func(cleanupPolicy) bool
	get     func(catalog.StreamConfig) (value int64, isSet bool)
	unset   func(*catalog.StreamConfig)
	set     func(*catalog.StreamConfig, int64) // It follows unset.
}

var (
	retentionAge = setting{
		applies: func(p cleanupPolicy) bool { return p.delete },
		get: func(c catalog.StreamConfig) (int64, bool) {
			if c.UnlimitedAge {
				return -1, true
			}
			return millisOfSetting(c.RetentionAge)
		},
		unset: func(c *catalog.StreamConfig) { c.RetentionAge, c.UnlimitedAge = 0, false },
		set: func(c *catalog.StreamConfig, ms int64) {
			if c.UnlimitedAge = ms < 0 || ms > longestAge.Milliseconds(); !c.UnlimitedAge {
				c.RetentionAge = settingOfMillis(ms, time.Minute)
			}
		},
	}
	retentionBytes = setting{
		applies: func(p cleanupPolicy) bool { return p.delete },
		get: func(c catalog.StreamConfig) (int64, bool) {
			if c.UnlimitedBytes {
				return -1, true
			}
			return c.RetentionBytes, c.RetentionBytes != 0
		},
		unset: func(c *catalog.StreamConfig) { c.RetentionBytes, c.UnlimitedBytes = 0, false },
		set: func(c *catalog.StreamConfig, n int64) {
			if c.UnlimitedBytes = n < 0; !c.UnlimitedBytes {
				c.RetentionBytes = max(n, 1<<20)
			}
		},
	}
	compactionLag = setting{
		applies: func(p cleanupPolicy) bool { return p.compact },
		get:     func(c catalog.StreamConfig) (int64, bool) { return millisOfSetting(c.CompactionLag) },
		unset:   func(c *catalog.StreamConfig) { c.CompactionLag = 0 },
		set:     func(c *catalog.StreamConfig, ms int64) { c.CompactionLag = settingOfMillis(ms, time.Second) },
	}
	deleteRetention = setting{
		applies: func(p cleanupPolicy) bool { return p.compact },
		get:     func(c catalog.StreamConfig) (int64, bool) { return millisOfSetting(c.DeleteRetention) },
		unset:   func(c *catalog.StreamConfig) { c.DeleteRetention = 0 },
		set:     func(c *catalog.StreamConfig, ms int64) { c.DeleteRetention = settingOfMillis(ms, time.Second) },
	}
	segmentAge = setting{
		get:   func(c catalog.StreamConfig) (int64, bool) { return millisOfSetting(c.SegmentAge) },
		unset: func(c *catalog.StreamConfig) { c.SegmentAge = 0 },
		set: func(c *catalog.StreamConfig, ms int64) {
			if ms < usualSegmentAge.Milliseconds() {
				c.SegmentAge = settingOfMillis(ms, time.Second)
			}
		},
	}
	segmentBytes = setting{
		// The config has 32 bits, and clients parse it so.
		get:   func(c catalog.StreamConfig) (int64, bool) { return min(c.SegmentBytes, 1<<31-1), c.SegmentBytes != 0 },
		unset: func(c *catalog.StreamConfig) { c.SegmentBytes = 0 },
		set: func(c *catalog.StreamConfig, n int64) {
			if n < usualSegmentBytes {
				c.SegmentBytes = max(n, 1<<20)
			}
		},
	}
	batchLimit = setting{
		get: func(c catalog.StreamConfig) (int64, bool) {
			return int64(c.BatchLimit()), c.MaxBatchBytes != 0 || c.BatchLimit() != catalog.StreamConfig{}.BatchLimit()
		},
		unset: func(c *catalog.StreamConfig) { c.MaxBatchBytes = 0 },
		set:   func(c *catalog.StreamConfig, n int64) { c.MaxBatchBytes = min(max(n, 1), batch.MaxRaw) },
	}
)

func millisOfSetting(d time.Duration) (ms int64, isSet bool) {
	return (d + time.Millisecond - 1).Milliseconds(), d != 0
}

func settingOfMillis(ms int64, least time.Duration) time.Duration {
	return max(time.Duration(min(ms, longestAge.Milliseconds()))*time.Millisecond, least)
}

// inEffect reports whether a config has a setting that applies under a cleanup policy.
func (s *setting) inEffect(p cleanupPolicy) bool {
	return s != nil && (s.applies == nil || s.applies(p))
}

// with returns c with the setting at a value. A text that is no number unsets it.
func (s *setting) with(c catalog.StreamConfig, text string) catalog.StreamConfig {
	s.unset(&c)
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		s.set(&c, n)
	}
	return c
}
