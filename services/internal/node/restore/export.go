package restore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/record"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/segment"
)

// ExportFile is the file of the data directory with the records that were not restored.
const ExportFile = "unrestored.ndjson"

// UndecidedFile has those whose transaction may have aborted.
const UndecidedFile = "undecided.ndjson"

// exporter writes the records that a plan lacks.
type exporter struct {
	*Plan
	files  map[string]io.Writer
	counts map[string]uint64
	feeds  map[meta.ShardID]bool // By their shard 0.
	purges *feed.Purges
}

func newExporter(plan *Plan) (*exporter, error) {
	x := &exporter{Plan: plan, files: map[string]io.Writer{}, counts: map[string]uint64{}, feeds: map[meta.ShardID]bool{}}
	x.purges = feed.NewPurges(nil, func() meta.Micros { return 0 }, nil) // It is never run, so it needs no catalog.
	x.purges.Add(plan.Purged...)
	return x, plan.EachFeed(func(name meta.StreamName, incarnation meta.Incarnation) {
		x.feeds[meta.ShardID{Stream: name, Incarnation: incarnation}] = true
	})
}

// isPurgedCopy reports whether a record of a shard is a feed's copy from a purged stream.
func (x *exporter) isPurgedCopy(id meta.ShardID, r *batch.Record) bool {
	id.Shard = 0
	return x.feeds[id] && x.purges.Purged(r)
}

// export counts the records that the logs and the bucket have beyond the plan, and writes them unless this is a dry run.
func (r *restorer) export(ctx context.Context, res *Result) (err error) {
	if len(r.old.logs) == 0 && !r.Export {
		return nil
	}
	x, err := newExporter(res.Plan)
	if err != nil {
		return err
	}
	for _, base := range []string{ExportFile, UndecidedFile} {
		if x.files[base] = io.Discard; r.DryRun && !r.Export {
			continue
		}
		file, failed := os.OpenFile(filepath.Join(r.Config.Data, base), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if failed != nil {
			return failed
		}
		out := bufio.NewWriter(file)
		x.files[base] = out
		defer func() {
			if err = errors.Join(err, out.Flush(), file.Sync(), file.Close()); err != nil || x.counts[base] == 0 {
				err = errors.Join(err, os.Remove(file.Name()))
			}
		}()
	}
	if err := res.EachBeyond(func(ranges []planner.BeyondRange, store *tiering.Store) error {
		ranges = slices.DeleteFunc(ranges, func(b planner.BeyondRange) bool { return !r.Export && b.Mark.Lineage.Generation() != r.old.claimed })
		size := func(b planner.BeyondRange) int64 { return min(b.MaxBytes, exportAhead) }
		open := func(ctx context.Context, b planner.BeyondRange) (*leftRange, error) {
			return r.old.openRange(ctx, store, b)
		}
		for l, err := range tiering.Scan(ctx, r.source, slices.Values(ranges), size, open) {
			if err == nil {
				err = x.fromBucket(ctx, store, l)
			}
			switch {
			case errors.Is(err, bucket.ErrNotExist), errors.Is(err, meta.ErrCorrupt): // A cluster that has inherited the bucket deletes such records.
				x.Notices = append(x.Notices, fmt.Sprintf("shard %s: offsets %d to %d cannot be exported: %v", l.Shard, l.First, l.Next-1, err))
			case err != nil:
				return err
			case l.hasLog:
				x.Continues[l.Shard] = max(x.Continues[l.Shard], l.Next)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	if err := res.FindForks(ctx); err != nil {
		return err
	}
	err = x.fromLogs(&r.old)
	if res.Exported = x.counts[ExportFile]; x.counts[UndecidedFile] > 0 {
		res.Notices = append(res.Notices, fmt.Sprintf("%s gets %d records of transactions that may have aborted", UndecidedFile, x.counts[UndecidedFile]))
	}
	return err
}

// exportAhead is about how many bytes of a range are read while earlier ranges are written.
const exportAhead = 8 << 20

// leftRange is an archived range that is being exported. Its first offset advances as records are written.
type leftRange struct {
	planner.BeyondRange
	manifest     *tiering.Manifest
	transactions *participant.State
	hasLog       bool          // A surviving log has the same lineage.
	head         []entry.Entry // the first batches
}

// openRange reads the manifest and the first batches of a range. It returns the range even with an error.
func (o *oldLogs) openRange(ctx context.Context, store *tiering.Store, b planner.BeyondRange) (l *leftRange, err error) {
	logs := o.replicas[b.Shard]
	l = &leftRange{BeyondRange: b, hasLog: len(logs) > 0 && logs[0].State.Lineage() == b.Mark.Lineage}
	if l.manifest, err = store.LoadManifest(ctx, b.Shard, b.Mark); err != nil {
		return l, err
	}
	if l.transactions, err = replica.DecodeTransactions(l.manifest.State); err != nil {
		return l, err
	}
	if l.hasLog && logs[0].State.Commit() >= l.manifest.ArchivedEnd { // It knows later outcomes, and later trims.
		l.transactions, l.First = logs[0].State.TransactionsAtEnd(), max(l.First, logs[0].State.View().StartOffset)
	}
	size := 0
	for e, err := range store.Batches(ctx, l.manifest, l.OffsetRange) {
		if err != nil || size >= exportAhead {
			break // The read of the rest meets the error again.
		}
		l.head, size = append(l.head, e), size+e.Size()
	}
	return l, nil
}

// fromBucket exports an open range.
func (x *exporter) fromBucket(ctx context.Context, store *tiering.Store, l *leftRange) error {
	write := func(e *entry.Entry) (err error) {
		if l.First, err = x.write(l.Shard, e, l.First, l.transactions); err == nil {
			l.First, err = segment.NextOffset(e) // The batch may be aborted or compacted.
		}
		return err
	}
	for i := range l.head {
		if err := write(&l.head[i]); err != nil {
			return err
		}
	}
	for e, err := range store.Batches(ctx, l.manifest, l.OffsetRange) {
		if err == nil {
			err = write(&e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fileOf returns the file for a batch, or "" if it is aborted.
func fileOf(e *entry.Entry, t *participant.State) string {
	aborted, err := t.Aborted(e.Offset, e.Offset+1, func(participant.Chunk) (participant.Ranges, error) { return nil, meta.ErrNotFound })
	info, _ := batch.Parse(e.Payload) // The caller reports the error.
	switch open := t.Of(info.Producer.ID); {
	case aborted.Hide(e):
		return ""
	case err != nil && info.Producer.ID >= 0, open != nil && open.First <= e.Offset && e.Offset < open.Next:
		return UndecidedFile
	}
	return ExportFile
}

func (x *exporter) fromLogs(o *oldLogs) error {
	for _, id := range slices.SortedFunc(maps.Keys(x.Continues), meta.ShardID.Compare) {
		// A job is finished only after its dead letter has been archived, but a backup copy may lack that.
		if id.Stream.Internal() && !x.Exact {
			continue
		}
		state := o.replicas[id][0].State
		from := max(x.Continues[id], state.View().StartOffset)
		for e, err := range batches(o.replicas[id], tiering.OffsetRange{First: from, Next: meta.MaxOffset}) {
			if err != nil {
				x.Notices = append(x.Notices, err.Error())
			} else if _, err := x.write(id, &e, from, state.TransactionsAtEnd()); err != nil {
				return err
			}
		}
	}
	return nil
}

// write exports the records of a batch from an offset on, and returns the offset after them.
func (x *exporter) write(id meta.ShardID, e *entry.Entry, from meta.Offset, t *participant.State) (meta.Offset, error) {
	file := fileOf(e, t)
	if file == "" {
		return from, nil
	}
	var codec batch.Codec
	var line []byte
	info, _ := batch.Parse(e.Payload) // The loop reports the error.
	encoder := record.Encoder{Format: record.NDJSON, WithStream: true, WithIncarnation: true}
	for r, err := range codec.Records(e.Payload) {
		offset := e.Offset + meta.Offset(r.Offset-info.BaseOffset)
		if err == nil && offset < from {
			continue
		}
		if err == nil && x.isPurgedCopy(id, &r) {
			from = offset + 1
			continue
		}
		if err == nil {
			line, err = encoder.Append(line[:0], id.Stream.String(), &sdk.Record{
				Key: r.Key, Value: r.Value, Headers: r.Headers, Time: time.UnixMilli(r.Time), AppendTime: e.Time.Time(),
				Shard: id.Shard, Offset: uint64(offset), Incarnation: uint64(id.Incarnation), Lineage: uint64(e.Lineage),
			})
		}
		if err == nil {
			_, err = x.files[file].Write(line)
		}
		if err != nil {
			return from, fmt.Errorf("exporting the records of shard %s: %w", id, err)
		}
		x.counts[file]++
		from = offset + 1
	}
	return from, nil
}
