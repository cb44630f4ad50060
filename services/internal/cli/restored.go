//go:build unix

package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/restore"
)

// printRestoredJSON prints one line for each restored shard.
func printRestoredJSON(out io.Writer, p *restore.Plan) error {
	for _, s := range p.UserShards() {
		line := map[string]any{
			"stream": s.Shard.Stream.String(), "shard": s.Shard.Shard, "incarnation": s.Shard.Incarnation,
			"start_offset": s.StartOffset, "next_offset": s.NextOffset, "segments": s.SegmentCount, "bytes": s.Bytes,
			"records": s.Records(), "unreadable_records": s.Unreadable, "records_from_logs": s.FromLogs,
		}
		if s.Captured != nil {
			line["snapshot_offset"] = s.Captured.Next
		}
		if err := printJSON(out, line); err != nil {
			return err
		}
	}
	return nil
}

// printRestored prints the offsets of each restored shard. Chosen says that the user named the snapshot.
func printRestored(out io.Writer, p *restore.Plan, chosen bool) error {
	return printText(out, func(w io.Writer) {
		printLine(w, "STREAM\tSHARD\tRECORDS\tFIRST OFFSET\tNEXT OFFSET\tSNAPSHOT OFFSET\tSEGMENTS\tSIZE")
		bytes := uint64(0)
		for _, s := range p.UserShards() {
			bytes += s.Bytes
			known := "-"
			if s.Captured != nil {
				known = fmt.Sprint(s.Captured.Next)
			}
			printLine(w, "%s\t%d\t%d\t%d\t%d\t%s\t%d\t%s", s.Shard.Stream, s.Shard.Shard,
				s.Records(), s.StartOffset, s.NextOffset, known, s.SegmentCount, unit.RoundSize(s.Bytes))
		}
		printLine(w, "%s, %s with records, %s; %s not restored", unit.Count(p.Streams, "stream"),
			unit.Count(len(p.UserShards()), "shard"), unit.RoundSize(bytes), unit.Count(p.DeletedStreams(), "deleted stream"))
		for _, s := range p.Snapshots {
			use := ""
			if s == p.Snapshot {
				use = " (used for this restore)"
			}
			printLine(w, "snapshot %s, created %s%s", s.ID, s.Created.Time().Format(time.RFC3339), use)
		}
		printNotRestored(w, p, chosen)
	})
}

// printNotRestored prints the streams and records that the restore left out.
func printNotRestored(out io.Writer, p *restore.Plan, chosen bool) {
	if p.Dropped > 0 {
		printLine(out, "not restored: %s deleted after the snapshot; see \"varve stream undelete --help\"", unit.Count(p.Dropped, "stream"))
	}
	if n := p.Moved(); n > 0 {
		printLine(out, "not restored: records appended to %s after the snapshot", unit.Count(n, "shard"))
	}
	reserved := 0
	for _, l := range p.LeftOut {
		switch {
		case l.Name.Internal():
		case !l.Discarded:
			reserved++
		case p.Exact:
			printLine(out, "not restored: %s, incarnation %d, which is not in the snapshot", l.Name, l.Incarnation)
		default:
			printLine(out, "not restored: %s, incarnation %d, which was discarded, replaced or only partly undeleted", l.Name, l.Incarnation)
		}
	}
	if reserved > 0 {
		printLine(out, "not restored: %s, left out and kept in the bucket", unit.Count(reserved, "stream"))
	}
	if chosen {
		for _, m := range p.Snapshot.Missing {
			if p.HasNewest(m.Shard) {
				printLine(out, "restored with all archived records: %s, because the snapshot could not capture it: %s", m.Shard, m.Why)
			}
		}
	}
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
		var taken uint64
		for _, s := range r.UserShards() {
			taken += s.FromLogs
		}
		printLine(out, "from the logs: %s restored, %d exported", unit.Count(taken, "record"), r.Exported)
	}
	if o.DryRun {
		return
	}
	steps := []string{"start the server"}
	if !strings.HasPrefix(o.Config.Objects, "s3:") {
		steps = append(steps, "run `varve clock confirm` if the status asks for it, because a directory cannot verify the clock")
	}
	if r.Exported > 0 {
		steps = append(steps, fmt.Sprintf("review the records in %s, and append those that you want with `varve append --format ndjson`",
			filepath.Join(o.Config.Data, restore.ExportFile)))
	}
	printLine(out, "remaining steps:")
	for i, step := range append(steps, r.Steps...) {
		printLine(out, "  %d. %s", i+1, step)
	}
}
