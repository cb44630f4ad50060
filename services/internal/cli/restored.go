//go:build unix

package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/shell"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/planner"
)

// printRestoredJSON prints one line for each restored shard.
func printRestoredJSON(out io.Writer, p *restore.Plan) error {
	return p.EachShard(func(s *planner.Shard) error {
		line := map[string]any{
			"stream": s.Shard.Stream.String(), "shard": s.Shard.Shard, "incarnation": s.Shard.Incarnation,
			"start_offset": s.StartOffset, "next_offset": s.NextOffset, "segments": s.SegmentCount, "bytes": s.Bytes,
			"records": s.Records(), "unreadable_records": s.Unreadable, "records_from_logs": s.FromLogs,
		}
		if s.Captured != nil {
			line["snapshot_offset"] = s.Captured.Next
		}
		return printJSON(out, line)
	})
}

// alignedRows is how many rows of the table of shards are held, so that their columns can be aligned.
const alignedRows = 10_000

// printRestored prints the offsets of each restored shard. Chosen says that the user named the snapshot.
func printRestored(out io.Writer, p *restore.Plan, chosen bool) error {
	rows := []string{"STREAM\tSHARD\tRECORDS\tFIRST OFFSET\tNEXT OFFSET\tSNAPSHOT OFFSET\tSEGMENTS\tSIZE\n"}
	flush := func(w io.Writer) {
		_, _ = io.WriteString(w, strings.Join(rows, "")) // printText reports the error.
		rows = nil
	}
	withRecords := 0
	err := p.EachShard(func(s *planner.Shard) error {
		if s.Records() > 0 {
			withRecords++
		}
		known := "-"
		if s.Captured != nil {
			known = fmt.Sprint(s.Captured.Next)
		}
		rows = append(rows, fmt.Sprintf("%s\t%d\t%d\t%d\t%d\t%s\t%d\t%s\n", s.Shard.Stream, s.Shard.Shard,
			s.Records(), s.StartOffset, s.NextOffset, known, s.SegmentCount, unit.RoundSize(s.Bytes)))
		if len(rows) < alignedRows {
			return nil
		}
		return printText(out, flush)
	})
	if err = cmp.Or(err, printText(out, flush)); err != nil {
		return err
	}
	printLine(out, "%s, %s with records, %s; %s not restored", unit.Count(p.Streams, "stream"),
		unit.Count(withRecords, "shard"), unit.RoundSize(p.Bytes), unit.Count(p.DeletedStreams, "deleted stream"))
	for _, s := range p.Snapshots {
		use := ""
		if s == p.Snapshot && chosen {
			use = " (used for this restore)"
		} else if s == p.Snapshot {
			use = " (used for this restore, with all that was archived later)"
		}
		printLine(out, "snapshot %s, created %s%s", s.ID, s.Created.Time().Format(time.RFC3339), use)
	}
	return printNotRestored(out, p, chosen)
}

// printReach prints how recent a plan is, and how to get the records that it lacks.
func printReach(out io.Writer, p *restore.Result, from string, hasLogs bool) {
	if p.Beyond > 0 {
		printLine(out, "note: earlier restores or abandons left up to %s behind; save them with `varve backup export --from %s --to unrestored`",
			unit.Count(p.Beyond, "archived record"), shell.Quote(from))
	}
	if hasLogs {
		return
	}
	if p.LastAppend != 0 {
		at := p.LastAppend.Time()
		printLine(out, "the newest archived record was appended at %s, %s ago", at.Format(time.RFC3339), max(0, time.Since(at)).Round(time.Second))
	}
	if p.Exact {
		return
	}
	if p.ShutDown { // A broker can record neither a failed upload nor a later start without the bucket.
		printLine(out, "the cluster has shut down; the bucket has all records if its brokers exited with 0 and have not run since")
		return
	}
	printLine(out, "note: the bucket shows no clean stop, so it lacks any records and any progress of groups and queues "+
		"that were not archived yet; a restore with --logs takes them from stopped brokers")
}

// printNotRestored prints the streams and records that the restore left out.
func printNotRestored(out io.Writer, p *restore.Plan, chosen bool) error {
	if p.Dropped > 0 {
		printLine(out, "not restored: %s deleted after the snapshot; see \"varve stream undelete --help\"", unit.Count(p.Dropped, "stream"))
	}
	if p.Moved > 0 {
		printLine(out, "not restored: records appended to %s after the snapshot; see \"varve backup export --help\"", unit.Count(p.Moved, "shard"))
	}
	reserved := 0
	err := p.EachLeftOut(func(l *catalog.LeftOut) {
		switch {
		case !l.Discarded:
			reserved++
		case p.Exact:
			printLine(out, "not restored: %s, incarnation %d, which is not in the snapshot", l.Name, l.Incarnation)
		default:
			printLine(out, "not restored: %s, incarnation %d, which was discarded or replaced, or only partly undeleted or copied", l.Name, l.Incarnation)
		}
	})
	if reserved > 0 {
		printLine(out, "not restored: %s, left out and kept in the bucket", unit.Count(reserved, "stream"))
	}
	if chosen {
		for _, m := range p.Snapshot.Missing {
			if p.Whole[m.Shard] {
				printLine(out, "restored with all archived records: %s, because the snapshot could not capture it: %s", m.Shard, m.Why)
			}
		}
	}
	return err
}

// printRemainder prints what the restore has assumed, and the steps that are left.
func printRemainder(out io.Writer, r *restore.Result, o *restore.Options) {
	for _, notice := range r.Notices {
		printLine(out, "note: %s", notice)
	}
	if r.Unconfirmed != "" {
		effect := "no stream has a retention that could be out of date"
		if r.Expires {
			effect = "nothing expires until you confirm them"
		}
		printLine(out, "note: the settings may not be the newest, because %s; %s", r.Unconfirmed, effect)
	}
	if !o.Deep && !o.Copy {
		printLine(out, "note: records were counted, not read; --deep also finds flipped bits")
	}
	if len(o.Logs) > 0 {
		printLine(out, "from the logs: %s restored, %d exported", unit.Count(r.FromLogs, "record"), r.Exported)
	}
	printReach(out, r, o.From, len(o.Logs) > 0)
	if o.DryRun {
		return
	}
	steps := []string{"start the server"}
	if !strings.HasPrefix(o.Config.Objects, "s3:") {
		steps = append(steps, "run `varve clock confirm` if the status asks for it, because a directory cannot verify the clock")
	}
	if r.Exported > 0 {
		steps = append(steps, appendAdvice(o.Config.Data))
	}
	printLine(out, "remaining steps:")
	for i, step := range append(steps, r.Steps...) {
		printLine(out, "  %d. %s", i+1, step)
	}
}
