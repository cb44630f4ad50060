package catalog

import (
	"bytes"
	"time"

	"github.com/varve-io/varve/meta"
)

// ConfigKey stands for a [StreamConfig] where a comparable value is needed, as in a hash. Two keys are equal if their
// settings are stored as the same bytes.
type ConfigKey struct {
	sizes     [7]int64
	durations [5]time.Duration
	switches  [9]bool
	texts     [8]string

	expiresAt    meta.Micros
	unfencedFrom uint32
}

// Key returns the key of the settings. It allocates only for the lists that they have, and most streams have none.
func (c StreamConfig) Key() ConfigKey {
	var feed, migration, ancestors []byte
	if !c.Feed.IsZero() {
		feed = encode(c.Feed)
	}
	if !c.Migration.IsZero() {
		migration = encode(c.Migration)
	}
	if len(c.Ancestors) > 0 {
		ancestors = encode(c.Ancestors)
	}
	return ConfigKey{
		sizes: [...]int64{
			c.SegmentBytes, c.MaxRecordBytes, c.ProducersMax,
			c.RetentionBytes, c.RetentionRecords,
			c.IndexBytes, c.MaxBatchBytes,
		},
		durations: [...]time.Duration{
			c.SegmentAge, c.RetentionAge, c.TTL,
			c.CompactionLag, c.DeleteRetention,
		},
		switches: [...]bool{
			c.Compact, c.CompactionChanged, c.KeysMoved, c.Table,
			c.UnlimitedAge, c.UnlimitedBytes, c.KafkaRules,
			c.Closed, c.AckArchive,
		},
		texts: [...]string{
			c.ContentType,
			c.Properties.String(),
			c.TimestampChanges.String(),
			c.Recovered.String(),
			c.Growths.String(),
			string(feed), string(migration), string(ancestors),
		},
		expiresAt:    c.ExpiresAt,
		unfencedFrom: c.UnfencedFrom,
	}
}

// Equal reports whether two settings are stored as the same bytes. An empty list equals an absent one.
func (c StreamConfig) Equal(o StreamConfig) bool { return c.Key() == o.Key() }

// Equal is [StreamConfig.Equal] for the settings of a namespace. It encodes both, so it is not for a hot path.
func (c NamespaceConfig) Equal(o NamespaceConfig) bool { return bytes.Equal(encode(c), encode(o)) }
