package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// settings are the flags for a stream's settings, or for a namespace's defaults.
type settings struct {
	record, segment run.Bytes
	age             time.Duration
	producers       uint64

	keepAge     time.Duration
	keepBytes   run.Bytes
	keepRecords uint64
	keepAll     bool

	compact, table       bool
	ackArchive           bool
	batch                run.Bytes
	lag, deleteRetention time.Duration
	maxLag               time.Duration
	indexBytes           run.Bytes
}

// bind adds the flags. A value of 0 takes the setting from inherited: "namespace" or "server".
func (s *settings) bind(cmd *cobra.Command, inherited string) {
	f, zero := cmd.Flags(), "; 0 uses the "+inherited+"'s setting"
	run.BytesVar(f, &s.record, "max-record-bytes", 0, "refuse records whose value is larger than this, 1KiB to 4MiB"+zero)
	run.BytesVar(f, &s.segment, "segment-bytes", 0, "upload a shard's records when they reach this size, 1MiB to 4GiB"+zero)
	f.DurationVar(&s.age, "segment-age", 0, "upload a shard's records at the latest this long after they were appended, 1s to 30d"+zero)
	f.Uint64Var(&s.producers, "producers-max", 0, "number of idempotent producers that each shard remembers, 1 to 1000000"+zero)
	f.DurationVar(&s.keepAge, "retention-age", 0, "delete records that are older than this, such as 7d or 180d; m means minutes, and the least is 1m"+zero)
	run.BytesVar(f, &s.keepBytes, "retention-bytes", 0, "delete a shard's oldest records when it is larger than this, at least 1MiB"+zero)
	f.Uint64Var(&s.keepRecords, "retention-records", 0, "delete a shard's oldest records when it has more than this many"+zero)
}

// bindCompaction adds the flags for the settings of a compacted stream.
func (s *settings) bindCompaction(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&s.lag, "compaction-lag", 0, "compaction keeps all records that are younger than this, at least 1s; 0 uses 10m, or half of --max-compaction-lag if that is less")
	f.DurationVar(&s.maxLag, "max-compaction-lag", 0, "remove a value at the latest this long after it was replaced or deleted, at least 1s; 0 means a day for a table, and otherwise no limit")
	f.DurationVar(&s.deleteRetention, "delete-retention", 0, "compaction keeps a null value this long after it removed the key's older values, at least 1s; 0 uses 1d")
	run.BytesVar(f, &s.indexBytes, "index-bytes", 0, "memory for the keys of each shard of a table, 1KiB to 1GiB; 0 uses 256MiB")
}

// bindUnlimited adds the flag for an unlimited retention, and the others that only a stream can have.
func (s *settings) bindUnlimited(cmd *cobra.Command) {
	run.BytesVar(cmd.Flags(), &s.batch, "max-batch-bytes", 0, "refuse larger batches of Kafka clients, as max.message.bytes does, up to 16MiB; 0 follows --max-record-bytes")
	cmd.Flags().BoolVar(&s.table, "table", false, "mark a compacted stream as a table, which refuses records in another shard than their key selects")
	cmd.Flags().BoolVar(&s.ackArchive, "ack-archive", false, "acknowledge the appends of every protocol only once they are in the bucket")
	cmd.Flags().BoolVar(&s.keepAll, "retention-unlimited", false, "keep all records, whatever the retention of the namespace or the server")
}

// message returns the settings whose flags were given.
func (s *settings) message(cmd *cobra.Command) *varvev1.StreamSettings {
	number := func(flag string, n uint64) *uint64 {
		if !cmd.Flags().Changed(flag) {
			return nil
		}
		return proto.Uint64(n)
	}
	duration := func(flag string, d time.Duration) *durationpb.Duration {
		if !cmd.Flags().Changed(flag) {
			return nil
		}
		return durationpb.New(d)
	}
	var compact *bool
	if s.compact {
		compact = &s.compact
	}
	m := &varvev1.StreamSettings{
		MaxRecordBytes: number("max-record-bytes", uint64(s.record)), ProducersMax: number("producers-max", s.producers),
		SegmentBytes: number("segment-bytes", uint64(s.segment)), SegmentAge: duration("segment-age", s.age),
		RetentionAge: duration("retention-age", s.keepAge), RetentionBytes: number("retention-bytes", uint64(s.keepBytes)),
		RetentionRecords: number("retention-records", s.keepRecords), Compact: compact, IndexBytes: number("index-bytes", uint64(s.indexBytes)),
		CompactionLag: duration("compaction-lag", s.lag), DeleteRetention: duration("delete-retention", s.deleteRetention),
		MaxBatchBytes: number("max-batch-bytes", uint64(s.batch)), MaxCompactionLag: duration("max-compaction-lag", s.maxLag),
	}
	if s.table || cmd.Flags().Changed("table") {
		m.Table = &s.table
	}
	if s.ackArchive || cmd.Flags().Changed("ack-archive") {
		m.AckArchive = &s.ackArchive
	}
	if cmd.Flags().Changed("retention-unlimited") {
		m.UnlimitedAge, m.UnlimitedBytes = &s.keepAll, &s.keepAll
	}
	if s.keepAll && m.RetentionRecords == nil {
		m.RetentionRecords = proto.Uint64(0)
	}
	return m
}

// settingError is a server's error with a setting called by its flag.
type settingError struct {
	error
	field, flag string
}

func (e settingError) Unwrap() error { return e.error }
func (e settingError) Error() string {
	return strings.Replace(e.error.Error(), ": "+e.field+" ", ": --"+e.flag+" ", 1)
}

// detailOf returns the detail of an error of the SDK, or nil.
func detailOf(err error) *varvev1.ErrorDetail {
	if e, ok := errors.AsType[*sdk.Error](err); ok {
		return e.Detail
	}
	return nil
}

// withFlagNames makes an error about a setting name the flag instead of the API's field.
func withFlagNames(err error) error {
	for _, field := range strings.Fields("max_record_bytes max_batch_bytes segment_bytes segment_age producers_max retention_age retention_bytes retention_records compaction_lag max_compaction_lag delete_retention index_bytes default_shards default_ttl content_type ttl") {
		if detailOf(err).GetSetting() == field {
			return settingError{err, field, strings.ReplaceAll(field, "_", "-")}
		}
	}
	return err
}

// field writes one line of a description to a tabwriter, whose Flush reports write errors.
func field(w io.Writer, label, format string, args ...any) {
	_, _ = fmt.Fprintf(w, label+"\t"+format+"\n", args...)
}

// describeSettings writes the settings that are present.
func describeSettings(w io.Writer, s *varvev1.StreamSettings) {
	field(w, "retention", "%s", retentionText(s))
	if s.GetCompact() {
		field(w, "compaction", "by key, after %s; deletes are kept for %s", unit.Duration(s.GetCompactionLag().AsDuration()), unit.Duration(s.GetDeleteRetention().AsDuration()))
		if limit := s.GetMaxCompactionLag(); limit != nil {
			field(w, "old values", "removed within %s", unit.Duration(limit.AsDuration()))
		}
		field(w, "table index", "up to %s per shard", unit.Size(s.GetIndexBytes()))
	}
	if s.GetAckArchive() {
		field(w, "acknowledged", "once in the bucket")
	}
	if s.GetTable() {
		field(w, "table", "yes; a record must be in the shard that its key selects")
	}
	if n, batch := s.GetMaxRecordBytes(), s.GetMaxBatchBytes(); batch != 0 {
		field(w, "largest record", "%s; a batch of a Kafka client has at most %s (max.message.bytes=%d)", unit.Size(n), unit.Size(batch), batch)
	} else if n != 0 {
		field(w, "largest record", "%s", unit.Size(n))
	}
	if n := s.GetSegmentBytes(); n != 0 {
		field(w, "segment size", "%s", unit.Size(n))
	}
	if d := s.GetSegmentAge().AsDuration(); d != 0 {
		field(w, "segment age", "%s", unit.Duration(d))
	}
	if n := s.GetProducersMax(); n != 0 {
		field(w, "max producers", "%d", n)
	}
}

func retentionText(s *varvev1.StreamSettings) string {
	var limits []string
	if d := s.GetRetentionAge().AsDuration(); d != 0 {
		limits = append(limits, unit.Duration(d))
	}
	if n := s.GetRetentionBytes(); n != 0 {
		limits = append(limits, unit.Size(n)+" per shard")
	}
	if n := s.GetRetentionRecords(); n != 0 {
		limits = append(limits, unit.Count(n, "record")+" per shard")
	}
	if len(limits) == 0 {
		return "unlimited"
	}
	return strings.Join(limits, ", ")
}
