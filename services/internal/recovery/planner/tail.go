package planner

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/storage/rebuild"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/segment"
)

// Tail is the part of a shard's surviving log that is known to be committed.
type Tail struct {
	Shard   meta.ShardID
	Lineage meta.Lineage
	State   *replica.State // at its end
	// First is the offset from which the log has all records.
	First meta.Offset
	// ConfirmedMark is the newest mark that it knows to be in the bucket, and ConfirmedNext the offset after that.
	ConfirmedMark meta.LSN
	ConfirmedNext meta.Offset
	// Changed is the LSN of its last entry that a client has asked for, or 0.
	Changed meta.LSN
	// Bytes returns the size of the entries from an LSN on.
	Bytes func(from meta.LSN) int64
	// Batches yields the batches with the records of a range. A pair with an error is the last.
	Batches func(tiering.OffsetRange) iter.Seq2[entry.Entry, error]
}

// addTail adds a shard's tail to its manifest, which may be nil, as far as that is safe. Captured has the
// manifest's transactions before the open ones were aborted.
func (p *Plan) addTail(sh *Shard, m *tiering.Manifest, captured *participant.State) (err error) {
	// What was archived after the snapshot of a backup copy is lost, such as dead letters and the output
	// of consumers. So all progress stays that of the snapshot.
	if p.SupersedesLogs() || p.opts.Goal == ToExport || p.Exact && sh.Of.Stream.Internal() {
		return nil
	}
	// The same holds for the positions and the aborted ranges that belong to later transactions.
	if p.Exact && sh.tail != nil && sh.tail.State.Transactions().Changed() >= max(1, cmp.Or(m, new(tiering.Manifest)).ArchivedEnd) {
		sh.tail, sh.Notice = nil, "its log has transactions that the snapshot lacks, so the log's records are only exported"+unexported(captured)
	}
	if sh.extend(m); sh.tail != nil && p.Exact {
		sh.Changed.State, err = replica.RewindEncoded(sh.Changed.State, cmp.Or(m, new(tiering.Manifest)).State)
	}
	return err
}

// extend adds a shard's tail to its manifest, which may be nil, if the tail continues that.
func (sh *Shard) extend(m *tiering.Manifest) {
	t := sh.tail
	if m == nil {
		m = &tiering.Manifest{Shard: sh.Of, Level: entry.Level, ArchivedEnd: 1}
	}
	// The log also has the state that was lost with a mark.
	if t == nil || t.Lineage < m.Lineage || t.State.LSN() < m.ArchivedEnd || t.Changed < m.ArchivedEnd && len(sh.Losses) == 0 {
		sh.tail = nil
		return
	}
	from := max(m.NextOffset, t.State.StartOffset())
	if t.First > from || t.State.NextOffset() < from {
		sh.tail, sh.Notice = nil, "its log does not continue its archive, so the log's records are only exported"
		return
	}
	if _, known := sh.timelineOf(t.Lineage).Parent(t.Lineage); !known && m.Mark != 0 && m.Lineage < t.Lineage {
		sh.timelines = slices.Insert(sh.timelines, 0, sh.timelineOf(m.Lineage).Branch(t.Lineage, m.Mark, m.NextOffset, sh.timelineOf(t.Lineage)))
	}
	next := *m
	next.Lineage, next.ArchivedEnd, next.Mark = t.Lineage, t.State.LSN()+1, t.State.LSN()+1
	rebuild.SetState(&next, replica.SalvageState(t.State, t.State.LSN(), next.Mark, t.State.NextOffset(), 0))
	sh.Changed, sh.FromLogs = &next, uint64(next.NextOffset-from)
	sh.Manifest = next
	if sh.FromLogs > 0 {
		sh.SegmentCount++
		sh.Bytes += uint64(t.Bytes(m.ArchivedEnd))
		sh.Oldest = cmp.Or(sh.Oldest, t.State.LastTime())
	}
	if next.Mark >= sh.Chosen.Mark {
		sh.Losses = slices.DeleteFunc(sh.Losses, func(l tiering.Loss) bool { return l.Offsets == tiering.OffsetRange{} })
	}
}

// uploadTail stores the records from a shard's log as the last segment of its new manifest.
func (sh *Shard) uploadTail(ctx context.Context, t *Tail, to *tiering.Store, m *tiering.Manifest) error {
	batches := t.Batches(tiering.OffsetRange{First: m.NextOffset - meta.Offset(sh.FromLogs), Next: m.NextOffset})
	id := segment.Identity{Shard: m.Shard, Level: m.Level, Lineage: m.Lineage, Epoch: m.Epoch, NextLSN: m.ArchivedEnd}
	for e, err := range batches {
		if err != nil {
			return err
		}
		id.FirstLSN = e.LSN
		break
	}
	ref, err := to.UploadSegment(ctx, tiering.Sealed{
		ID: uuid.NewSHA1(uuid.Nil, []byte(m.Key())), Identity: id, Vector: t.State.Vector(), State: m.State, Parallel: true,
		Entries: func(context.Context) iter.Seq2[entry.Entry, error] { return batches },
	})
	m.Segments = append(slices.Clip(m.Segments), ref)
	return err
}
