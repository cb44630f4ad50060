package catalog

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
)

// MigrationConfig is set in a stream that is copied from a topic of Kafka, and stays after the promotion.
// Only [Migrations] changes it.
type MigrationConfig struct {
	Source  string `json:"source"`             // The id of the Kafka cluster. It is never empty.
	TopicID string `json:"topic_id,omitempty"` // It is empty if that cluster has no ids for topics.
	// Stopped says why the copy can neither continue nor be promoted.
	Stopped  string `json:"stopped,omitempty"`
	Promoted bool   `json:"promoted,omitempty"`
	// Earlier is set once the topic keeps its null values for longer than it did at some time during the copy.
	Earlier EarlierCompaction `json:"earlier,omitzero"`
	// Ends are the ends of the topic's partitions at the promotion.
	Ends RecoveredOffsets `json:"ends,omitempty"`
}

// EarlierCompaction is the shortest time for which a topic has kept null values, and when that was last seen to be raised.
type EarlierCompaction struct {
	DeleteRetention time.Duration `json:"delete_retention"`
	Until           meta.Micros   `json:"until"`
}

// after returns what is to be remembered when a copy's settings change.
func (e EarlierCompaction) after(old, next StreamConfig, now meta.Micros) EarlierCompaction {
	was := cmp.Or(old.DeleteRetention, defaultDeleteRetention)
	if !old.Compact || next.Compact && cmp.Or(next.DeleteRetention, defaultDeleteRetention) <= was {
		return e
	}
	return EarlierCompaction{DeleteRetention: min(cmp.Or(e.DeleteRetention, was), was), Until: now}
}

// IsZero reports whether nothing is set, as in a stream that was never a copy. Such settings are left out of a stored row.
func (m MigrationConfig) IsZero() bool {
	hasSource := m.Source != "" || m.TopicID != ""
	hasEnded := m.Stopped != "" || m.Promoted || len(m.Ends) > 0
	return !hasSource && !hasEnded && m.Earlier == EarlierCompaction{}
}

// Copying reports whether the stream is a copy that has not been promoted.
func (m MigrationConfig) Copying() bool { return m.Source != "" && !m.Promoted }

// ShardCopy is the progress of a shard that is copied from a partition. It takes the place of the shard's log: the row
// commits each segment, and the manifest that lists it can then be built by any broker, with the same bytes.
type ShardCopy struct {
	// Next is the offset from which the copy continues.
	Next meta.Offset `json:"next"`
	// Start is the highest start offset of the source that the copy had to skip to.
	Start meta.Offset `json:"start,omitempty"`

	// Segment is the newest one. The mark of its manifest is its NextLSN.
	Segment CopiedSegment `json:"segment,omitzero"`
	// Parent is the mark of the manifest before that one, which is in the bucket, or 0.
	Parent meta.LSN `json:"parent,omitempty"`
	// Mark is the highest mark that a segment or an attempt to promote has taken.
	Mark meta.LSN `json:"mark,omitempty"`

	Records uint64 `json:"records,omitempty"`
	Bytes   uint64 `json:"bytes,omitempty"`
	// Overtaken counts the offsets that the source deleted after the copy had begun, and before it reached them.
	Overtaken uint64 `json:"overtaken,omitempty"`
	// SourceEpoch is the source's leader epoch of the last batch, or -1.
	SourceEpoch int32 `json:"source_epoch"`
	// Complete is the last time at which the copy had all that the source had, or else the time at which it began.
	Complete meta.Micros `json:"complete,omitempty"`
}

// CopiedSegment is a [meta.SegmentRef] as a row stores it.
type CopiedSegment struct {
	Key      string `json:"key"`
	Size     int64  `json:"size"`
	CRC      uint32 `json:"crc"`
	IndexAt  int64  `json:"index_at"`
	IndexLen int64  `json:"index_len"`

	FirstLSN    meta.LSN    `json:"first_lsn"`
	NextLSN     meta.LSN    `json:"next_lsn"`
	FirstOffset meta.Offset `json:"first_offset"`
	NextOffset  meta.Offset `json:"next_offset"`
	FirstTime   meta.Micros `json:"first_time"`
	LastTime    meta.Micros `json:"last_time"`
	FirstEpoch  meta.Epoch  `json:"first_epoch"`
	LastEpoch   meta.Epoch  `json:"last_epoch"`
}

// level returns the format level of a shard's row.
func (w *shardWire) level() uint16 {
	if w.Copy != nil {
		return migrationLevel
	}
	return Level
}

// newShard returns the first row of a shard of a stream.
func newShard(row StreamRow, n uint32, lineage meta.Lineage, filling bool) ShardRow {
	s := ShardRow{ID: row.Shard(n), State: ShardCreated, Lineage: lineage}
	if filling {
		s.State = ShardFilling
	}
	if row.Config.Migration.Copying() {
		s.State = ShardFilling
		s.Copy = &ShardCopy{SourceEpoch: -1}
	}
	return s
}

// errFilling is the error for the use of a shard in the state [ShardFilling].
func errFilling(row ShardRow) error {
	if row.Copy != nil {
		return meta.Errorf(meta.ErrUnavailable, "stream %s is being copied from Kafka, and can be used after `varve migrate promote`", row.ID.Stream)
	}
	return meta.Errorf(meta.ErrUnavailable, "stream %s is being filled from a snapshot: wait for it, or run `varve stream undelete` again if it was interrupted", row.ID.Stream)
}

// CheckReplaceable returns a [meta.ErrExists] unless a new copy may take the place of a stream: the stream must be an
// unfinished copy itself, or must never have been used.
func (s StreamShards) CheckReplaceable() error {
	if s.Stream.Config.Migration.Copying() {
		return nil
	}
	unused := !s.Stream.Config.IsFeed()
	for _, shard := range s.Shards {
		unused = unused && shard.State == ShardCreated
	}
	if !unused {
		return meta.Errorf(meta.ErrExists, "stream %s exists and has been used: delete it, or copy into another namespace", s.Stream.Name)
	}
	return nil
}
