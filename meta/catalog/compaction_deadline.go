package catalog

import (
	"strconv"
	"time"
)

// MaxCompactionLagProperty is the name under which [Properties] hold [StreamConfig.MaxCompactionLag], in milliseconds.
// Earlier releases store it there too, without an effect.
const MaxCompactionLagProperty = "max.compaction.lag.ms"

// MaxCompactionLag returns for how long a value stays readable after a newer record of its key, or 0 for no limit.
func (c StreamConfig) MaxCompactionLag() time.Duration {
	text, set := c.Properties[MaxCompactionLagProperty]
	if !c.Compact || !set {
		return 0
	}
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil || ms <= 0 || ms > (100*365*day).Milliseconds() {
		return 0
	}
	return max(time.Duration(ms)*time.Millisecond, time.Second)
}

// withTableLag gives a table without a maximum compaction lag the default one. That is a day, unless
// the table's own minimum needs more.
func (c StreamConfig) withTableLag() StreamConfig {
	if !c.Table || c.MaxCompactionLag() != 0 {
		return c
	}
	limit := min(max(day, 2*c.CompactionLag), 100*365*day)
	c.Properties = c.Properties.With(MaxCompactionLagProperty, strconv.FormatInt(limit.Milliseconds(), 10))
	return c
}

// HasCompactionDeadline reports whether a stream with these own settings has a maximum compaction lag.
func (c StreamConfig) HasCompactionDeadline() bool { return c.Table || c.MaxCompactionLag() != 0 }

// CompactionWindow returns the time between the two lags of effective settings, or 0 without a maximum. A segment
// spans at most a quarter of it, and compaction begins at its middle. Its lower bound keeps equal lags from
// causing a compaction for every append.
func (c StreamConfig) CompactionWindow() time.Duration {
	limit := c.MaxCompactionLag()
	return max(limit-c.CompactionLag, limit/10)
}

// ConfiguredByKafka reports whether a compacted stream has a property that only a Kafka client can set.
func (c StreamConfig) ConfiguredByKafka() bool {
	return len(c.Properties.Without(MaxCompactionLagProperty)) > 0
}
