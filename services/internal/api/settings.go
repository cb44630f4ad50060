package api

import (
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// StreamConfig is the stored settings of a stream. A zero field is inherited.
type StreamConfig = catalog.StreamConfig

// StreamSettings changes a [StreamConfig]. A nil field keeps its value.
type StreamSettings struct {
	MaxRecordBytes, SegmentBytes, ProducersMax *uint64
	RetentionBytes, RetentionRecords           *uint64
	SegmentAge, RetentionAge                   *time.Duration
	UnlimitedAge, UnlimitedBytes               *bool

	MaxBatchBytes                  *uint64
	Compact, Table, AckArchive     *bool
	CompactionLag, DeleteRetention *time.Duration
	MaxCompactionLag               *time.Duration
	IndexBytes                     *uint64
}

// NamespaceSettings changes the settings of a namespace. A nil field keeps its value.
type NamespaceSettings struct {
	CreateOnAppend, CreateOnRead *bool
	DefaultShards                *uint32
	DefaultTTL                   *time.Duration
	RequireGroupScopes           *bool
	Streams                      *StreamSettings // The defaults for the namespace's streams.
}

// Apply returns c with the changes, validated. A nil receiver changes nothing.
func (s *StreamSettings) Apply(c StreamConfig) (StreamConfig, error) {
	if s == nil {
		return c, nil
	}
	// An unlimited retention replaces a stored limit. Together with a given one it is invalid.
	if s.UnlimitedAge != nil && *s.UnlimitedAge {
		c.RetentionAge = 0
	}
	if s.UnlimitedBytes != nil && *s.UnlimitedBytes {
		c.RetentionBytes = 0
	}
	for _, f := range []struct {
		name string
		from *uint64
		to   *int64
	}{
		{"max_record_bytes", s.MaxRecordBytes, &c.MaxRecordBytes},
		{"segment_bytes", s.SegmentBytes, &c.SegmentBytes},
		{"producers_max", s.ProducersMax, &c.ProducersMax},
		{"retention_bytes", s.RetentionBytes, &c.RetentionBytes},
		{"retention_records", s.RetentionRecords, &c.RetentionRecords},
		{"max_batch_bytes", s.MaxBatchBytes, &c.MaxBatchBytes},
		{"index_bytes", s.IndexBytes, &c.IndexBytes},
	} {
		if f.from == nil {
			continue
		}
		if *f.from > uint64(meta.MaxOffset) {
			return c, &catalog.InvalidSetting{Name: f.name, Problem: fmt.Sprintf("%d is too large", *f.from)}
		}
		*f.to = int64(*f.from)
	}
	setIfGiven(&c.SegmentAge, s.SegmentAge)
	setIfGiven(&c.RetentionAge, s.RetentionAge)
	// A retention that is given replaces an unlimited one. So does 0, which means inherited.
	c.UnlimitedAge = c.UnlimitedAge && s.RetentionAge == nil
	c.UnlimitedBytes = c.UnlimitedBytes && s.RetentionBytes == nil
	setIfGiven(&c.UnlimitedAge, s.UnlimitedAge)
	setIfGiven(&c.UnlimitedBytes, s.UnlimitedBytes)
	if c.CompactionChanged && s.Compact != nil && *s.Compact != c.Compact { // The catalog refuses it for other streams.
		return c, meta.Invalidf("compaction can be turned on or off only with Kafka's cleanup.policy")
	}
	setIfGiven(&c.Compact, s.Compact)
	setIfGiven(&c.Table, s.Table)
	setIfGiven(&c.AckArchive, s.AckArchive)
	setIfGiven(&c.CompactionLag, s.CompactionLag)
	setIfGiven(&c.DeleteRetention, s.DeleteRetention)
	if err := s.applyMaxCompactionLag(&c); err != nil {
		return c, err
	}
	return c, c.Validate()
}

// Apply returns c with the changes, validated. A nil receiver changes nothing.
func (s *NamespaceSettings) Apply(c catalog.NamespaceConfig) (_ catalog.NamespaceConfig, err error) {
	if s == nil {
		return c, nil
	}
	setIfGiven(&c.CreateOnAppend, s.CreateOnAppend)
	setIfGiven(&c.CreateOnRead, s.CreateOnRead)
	setIfGiven(&c.Shards, s.DefaultShards)
	setIfGiven(&c.DefaultTTL, s.DefaultTTL)
	setIfGiven(&c.RequireGroupScopes, s.RequireGroupScopes)
	if c.Defaults, err = s.Streams.Apply(c.Defaults); err != nil {
		return c, err
	}
	return c, c.Validate()
}

func setIfGiven[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}
