package cli

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/varve-io/varve/services/internal/restore"
)

// printRestoredJSON prints one line for each restored shard.
func printRestoredJSON(out io.Writer, p *restore.Plan) error {
	for i := range p.Archive.Shards {
		s := &p.Archive.Shards[i]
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
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "STREAM\tSHARD\tOFFSETS\tSNAPSHOT\tSEGMENTS\tSIZE")
	bytes := uint64(0)
	for i := range p.Archive.Shards {
		s := &p.Archive.Shards[i]
		bytes += s.Bytes
		known := "-"
		if at, ok := p.Restoration.Known[s.Shard]; ok {
			known = fmt.Sprint("to ", at)
		}
		fmt.Fprintf(w, "%s\t%d\t%d to %d\t%s\t%d\t%s\n", s.Shard.Stream, s.Shard.Shard, s.StartOffset, s.NextOffset, known, s.SegmentCount, humanize.IBytes(s.Bytes))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d streams; %d shards with records, %s; %d names were deleted and stay so\n", p.Streams, len(p.Archive.Shards), humanize.IBytes(bytes), len(p.Archive.Tombstones))
	for _, s := range p.Snapshots {
		use := ""
		if s == p.Snapshot {
			use = ", which this goes by"
		}
		fmt.Fprintf(out, "snapshot %s of %s%s\n", s.ID, s.Created.Time().Format(time.RFC3339), use)
	}
	return printNotRestored(out, p, chosen)
}

// printLeftBehind prints the data that is newer than the snapshot.
func printLeftBehind(out io.Writer, p *restore.Plan) {
	if p.Archive.Moved > 0 {
		fmt.Fprintf(out, "left behind: what came into %d shards after the snapshot\n", p.Archive.Moved)
	}
	for _, id := range p.Archive.Beyond {
		fmt.Fprintf(out, "left behind: %s, which the snapshot doesn't know\n", id)
	}
}

// printNotRestored prints the streams and records that the restore left out.
func printNotRestored(out io.Writer, p *restore.Plan, chosen bool) error {
	if p.Restoration.Dropped > 0 {
		fmt.Fprintf(out, "%d streams of the snapshot were deleted since; `varve stream undelete` brings them back\n", p.Restoration.Dropped)
	}
	printLeftBehind(out, p)
	if p.Snapshot != nil && chosen {
		for _, m := range p.Snapshot.Missing {
			fmt.Fprintf(out, "as far as the bucket has it: %s, since the snapshot could not capture it: %s\n", m.Shard, m.Why)
		}
	}
	for _, id := range p.Archive.Stale {
		fmt.Fprintf(out, "left alone: %s, of which a later creation exists\n", id)
	}
	return nil
}
