package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// ShardStats says what a shard holds. A figure is valid only if its flag is set.
type ShardStats struct {
	First, Next meta.Offset
	HasOffsets  bool
	Bytes       uint64
	HasBytes    bool
	// LastAppend is the append time of the newest record, or 0 if it is unknown or there is none.
	LastAppend  meta.Micros
	Hibernating bool
	// Unknown says why a figure is missing. It is empty if all are known.
	Unknown string
}

// HibernatingStats returns the figures of a hibernating shard from the manifest that its row names.
func (b *Broker) HibernatingStats(ctx context.Context, row catalog.ShardRow) ShardStats {
	st := ShardStats{Hibernating: true}
	var sum tiering.Summary
	if !row.Base.IsZero() {
		var err error
		if sum, err = b.opts.Store.Summarize(ctx, row.ID, archive.ManifestID(row.Base), nil); err != nil {
			st.Unknown = fmt.Sprintf("its manifest cannot be read: %v", err)
			return st
		}
	}
	st.First, st.Next, st.HasOffsets = sum.Start, sum.Next, true
	st.Bytes, st.HasBytes, st.LastAppend = sum.Bytes, true, sum.LastAppend
	return st
}

// ReplicaStats returns the figures of this broker's replica of a shard. It does not start the
// replica and does not count as a use of it. A replica that is not leading reports the end of its
// log, because its commit mark lags after a restart.
func (b *Broker) ReplicaStats(ctx context.Context, id meta.ShardID) (st ShardStats) {
	s := b.shards.find(id)
	if s == nil {
		return ShardStats{Unknown: fmt.Sprintf("broker %s has no replica of it", b.self.Broker)}
	}
	x, ok := s.extent()
	first, next, written, number, row := x.first, x.next, x.written, x.number, x.row
	if !ok {
		return ShardStats{Unknown: fmt.Sprintf("the replica on broker %s may be incomplete", b.self.Broker)}
	}
	st = ShardStats{First: first, Next: next, HasOffsets: true, HasBytes: first == next}
	if first == next {
		return st
	}
	if row.Lineage == 0 && written.Mark != 0 { // The row has not been read since the broker started.
		if r, err := b.opts.Catalog.Shard(ctx, id); err == nil {
			row = placed(r)
		}
	}
	sum, err := s.archive.Summary(ctx, written, row.Base)
	switch {
	case x.lastAppend != 0:
		st.LastAppend = x.lastAppend
	case err != nil || sum.Next < next:
		st.LastAppend = b.appendTime(number, next-1)
	default:
		st.LastAppend = sum.LastAppend
	}
	if err != nil {
		st.Unknown = fmt.Sprintf("its manifest cannot be read: %v", err)
		return st
	}
	st.HasBytes = true
	if sum.Next > first {
		st.Bytes = sum.Bytes
	}
	if sum.Next < next {
		st.Bytes += uint64(b.log.BytesFrom(number, sum.ArchivedEnd))
	}
	if st.LastAppend == 0 {
		st.Unknown = "its newest record could not be read from the log"
	}
	return st
}

// shardExtent says which records a replica holds, and where.
type shardExtent struct {
	first, next meta.Offset
	written     tiering.ManifestID // the newest manifest that the log knows to be in the bucket
	number      wal.ShardNumber
	row         placing
	lastAppend  meta.Micros // the append time of the record before next, or 0 if that is no longer in memory
}

// extent is not ok if the replica may be incomplete.
func (s *shard) extent() (x shardExtent, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.first, x.next, ok = s.durable.Offsets()
	if s.serving.Load() {
		x.first, x.next, ok = s.seen.Start, s.seen.Offset, true
	}
	mark, _ := s.durable.WrittenManifest()
	x.written, x.number, x.row = tiering.ManifestID{Lineage: s.durable.Lineage(), Mark: mark}, s.number, s.row
	x.lastAppend = s.recentAppendTime(x.next)
	return x, ok && s.gone == nil
}

// recentAppendTime returns the append time of the last batch that begins before an offset, or 0 if
// that batch is no longer in memory. The followers can commit a batch before the leader's own log
// has it. s.mu is held.
func (s *shard) recentAppendTime(before meta.Offset) meta.Micros {
	if s.others == nil {
		return 0
	}
	for _, e := range slices.Backward(s.others.recent) {
		if e.Kind == entry.Batch && e.Offset < before {
			return e.Time
		}
	}
	return 0
}

// appendTime returns the append time of a record in the log, or 0 if it cannot be read.
func (b *Broker) appendTime(n wal.ShardNumber, o meta.Offset) meta.Micros {
	lsn, found, err := b.log.FindOffset(n, o)
	if err != nil || !found {
		return 0
	}
	entries, err := b.log.Read(n, lsn, 1)
	if err != nil || len(entries) == 0 {
		return 0
	}
	return entries[0].Time
}
