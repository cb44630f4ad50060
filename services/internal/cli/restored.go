//go:build unix

package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/varve-io/varve/services/internal/restore"
	"github.com/varve-io/varve/services/internal/unit"
)

// printRestoredJSON prints one line for each restored shard.
func printRestoredJSON(out io.Writer, p *restore.Plan) error {
	for _, s := range p.UserShards() {
		line := map[string]any{
			"stream": s.Shard.Stream.String(), "shard": s.Shard.Shard, "incarnation": s.Shard.Incarnation,
			"start_offset": s.StartOffset, "next_offset": s.NextOffset, "segments": s.SegmentCount, "bytes": s.Bytes,
		}
		if known, ok := p.Restoration.Known[s.Shard]; ok {
			line["snapshot_offset"] = known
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
			if at, ok := p.Restoration.Known[s.Shard]; ok {
				known = fmt.Sprint(at)
			}
			printLine(w, "%s\t%d\t%d\t%d\t%d\t%s\t%d\t%s", s.Shard.Stream, s.Shard.Shard,
				s.NextOffset-min(s.StartOffset, s.NextOffset), s.StartOffset, s.NextOffset, known, s.SegmentCount, unit.RoundSize(s.Bytes))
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

// printLeftBehind prints the data that is newer than the snapshot.
func printLeftBehind(out io.Writer, p *restore.Plan) {
	if p.Archive.Moved > 0 {
		printLine(out, "not restored: records appended to %s after the snapshot", unit.Count(p.Archive.Moved, "shard"))
	}
	for _, id := range p.Archive.Beyond {
		printLine(out, "not restored: %s, which is not in the snapshot", id)
	}
}

// printNotRestored prints the streams and records that the restore left out.
func printNotRestored(out io.Writer, p *restore.Plan, chosen bool) {
	if p.Restoration.Dropped > 0 {
		printLine(out, "not restored: %s deleted after the snapshot; see \"varve stream undelete --help\"", unit.Count(p.Restoration.Dropped, "stream"))
	}
	printLeftBehind(out, p)
	if p.Snapshot != nil && chosen {
		for _, m := range p.Snapshot.Missing {
			printLine(out, "restored with all archived records: %s, because the snapshot could not capture it: %s", m.Shard, m.Why)
		}
	}
	for _, id := range p.Archive.Stale {
		printLine(out, "not restored: %s, because the stream was created again later", id)
	}
}
