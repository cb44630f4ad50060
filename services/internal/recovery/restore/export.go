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
	"github.com/varve-io/varve/services/internal/record"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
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
}

// export counts the records that the logs and the bucket have beyond the plan, and writes them unless this is a dry run.
func (r *restorer) export(ctx context.Context, res *Result) (err error) {
	if len(r.old.logs) == 0 && !r.Export {
		return nil
	}
	x := &exporter{res.Plan, map[string]io.Writer{}, map[string]uint64{}}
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
	if err := res.EachBeyond(func(id meta.ShardID, b planner.Beyond, store *tiering.Store) error {
		if !r.Export && b.Mark.Lineage.Generation() != r.old.claimed {
			return nil
		}
		var log *replica.Durable
		if logs := r.old.replicas[id]; len(logs) > 0 && logs[0].State.Lineage() == b.Mark.Lineage {
			log = logs[0].State
		}
		whole, err := x.fromBucket(ctx, store, id, b, log)
		if whole && log != nil {
			x.Continues[id] = max(x.Continues[id], b.Next)
		}
		return err
	}); err != nil {
		return err
	}
	err = x.fromLogs(&r.old)
	if res.Exported = x.counts[ExportFile]; x.counts[UndecidedFile] > 0 {
		res.Notices = append(res.Notices, fmt.Sprintf("%s gets %d records of transactions that may have aborted", UndecidedFile, x.counts[UndecidedFile]))
	}
	return err
}

// fromBucket reports whether it could read the whole range. A cluster that has inherited the bucket deletes such records.
// Log, which may be nil, is a replica of the same lineage.
func (x *exporter) fromBucket(ctx context.Context, store *tiering.Store, id meta.ShardID, b planner.Beyond, log *replica.Durable) (whole bool, err error) {
	at := b.First
	defer func() {
		if errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt) {
			x.Notices, err = append(x.Notices, fmt.Sprintf("shard %s: offsets %d to %d cannot be exported: %v", id, at, b.Next-1, err)), nil
		}
	}()
	m, err := store.LoadManifest(ctx, id, b.Mark)
	if err != nil {
		return false, err
	}
	transactions, err := replica.DecodeTransactions(m.State)
	if log != nil && log.Commit() >= m.ArchivedEnd { // It knows later outcomes, and later trims.
		transactions, at = log.TransactionsAtEnd(), max(at, log.View().StartOffset)
	}
	reader := store.NewReader(m, func(context.Context) (*tiering.Manifest, error) { return m, nil })
	defer reader.Close()
	for page := (tiering.Page{}); err == nil && !page.End; at = max(at, page.Next) {
		page, err = reader.Read(ctx, at, readAhead)
		for i := 0; i < len(page.Entries) && err == nil; i++ {
			at, err = x.write(id, &page.Entries[i], at, transactions)
		}
	}
	return err == nil, err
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
