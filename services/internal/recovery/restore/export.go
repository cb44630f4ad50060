package restore

import (
	"bufio"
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
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering"
)

// ExportFile is the file of the new data directory with the records of old logs that were not restored.
const ExportFile = "unrestored.ndjson"

// undecidedFile has those whose transaction may have aborted.
const undecidedFile = "undecided.ndjson"

// export counts the records that the logs have beyond the plan, and writes them unless this is a dry run.
func (r *restorer) export(res *Result) (err error) {
	if len(r.old.logs) == 0 {
		return nil
	}
	if res.Exported, err = r.exportTo(ExportFile, res.Plan); err != nil {
		return err
	}
	undecided, err := r.exportTo(undecidedFile, res.Plan)
	if undecided > 0 {
		res.Notices = append(res.Notices, fmt.Sprintf("%s gets %d records of transactions that may have aborted", undecidedFile, undecided))
	}
	return err
}

func (r *restorer) exportTo(base string, p *Plan) (uint64, error) {
	if r.DryRun {
		return r.old.export(io.Discard, p, base)
	}
	name := filepath.Join(r.Config.Data, base)
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	out := bufio.NewWriter(file)
	count, err := r.old.export(out, p, base)
	if err = errors.Join(err, out.Flush(), file.Sync(), file.Close()); err == nil && count == 0 {
		err = os.Remove(name)
	}
	return count, err
}

// fileOf returns the file for a batch, or "" if it is aborted.
func fileOf(e *entry.Entry, t *participant.State) string {
	aborted, err := t.Aborted(e.Offset, e.Offset+1, func(participant.Chunk) (participant.Ranges, error) { return nil, meta.ErrNotFound })
	info, _ := batch.Parse(e.Payload) // exportBatch reports the error.
	switch open := t.Of(info.Producer.ID); {
	case aborted.Hide(e):
		return ""
	case err != nil, open != nil && open.First <= e.Offset && e.Offset < open.Next:
		return undecidedFile
	}
	return ExportFile
}

func (o *oldLogs) export(out io.Writer, p *Plan, file string) (count uint64, _ error) {
	for _, id := range slices.SortedFunc(maps.Keys(o.replicas), meta.ShardID.Compare) {
		from, keep := p.Continues(id)
		transactions := o.replicas[id][0].State.TransactionsAtEnd()
		// A job is finished only after its dead letter has been archived, but a backup copy may lack that.
		if !keep || id.Stream.Internal() && !p.Exact || file == undecidedFile && transactions == nil {
			continue
		}
		from = max(from, o.replicas[id][0].State.View().StartOffset)
		for e, err := range batches(o.replicas[id], tiering.OffsetRange{First: from, Next: meta.MaxOffset}) {
			if err != nil && file == ExportFile {
				p.Notices = append(p.Notices, err.Error())
			}
			if err != nil || fileOf(&e, transactions) != file {
				continue
			}
			lines, n, err := exportBatch(id, &e, from)
			if err == nil {
				_, err = out.Write(lines)
			}
			if err != nil {
				return count, fmt.Errorf("exporting the records of shard %s: %w", id, err)
			}
			count += n
		}
	}
	return count, nil
}

func exportBatch(id meta.ShardID, e *entry.Entry, from meta.Offset) (lines []byte, count uint64, _ error) {
	var codec batch.Codec
	encoder, offset := record.Encoder{Format: record.NDJSON, WithStream: true}, e.Offset
	for r, err := range codec.Records(e.Payload) {
		if err == nil && offset >= from {
			count++
			lines, err = encoder.Append(lines, id.Stream.String(), &sdk.Record{
				Key: r.Key, Value: r.Value, Headers: r.Headers, Time: time.UnixMilli(r.Time), AppendTime: e.Time.Time(),
				Shard: id.Shard, Offset: uint64(offset), Incarnation: uint64(id.Incarnation), Lineage: uint64(e.Lineage),
			})
		}
		if err != nil {
			return nil, 0, err
		}
		offset++
	}
	return lines, count, nil
}
