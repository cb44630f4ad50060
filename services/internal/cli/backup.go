//go:build unix

package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

func backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "backup",
		Short:   "Copy the cluster to a second bucket, and verify buckets",
		Example: "  varve backup copy --to s3://my-backups/varve\n  varve backup verify --from s3://my-backups/varve",
		RunE:    needVerb,
	}
	cmd.AddCommand(backupCopy(), backupVerify(), backupExport())
	return reportInterruption(cmd)
}

// openBucketURL opens the bucket that a flag names. It creates a directory only if write is set.
func openBucketURL(ctx context.Context, flag, url string, write bool, o s3.Options) (bucket.Bucket, error) {
	if url == "" {
		return nil, usage("--%s is missing: name the bucket, s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH", flag)
	}
	url = run.BucketURL(url)
	switch at, err := bucket.ParseLocation(url); {
	case err != nil:
		return nil, usage("--%s: %w", flag, err)
	case at.Scheme == "s3":
		o.VerifyIfAbsent = true
		return s3.Open(ctx, url, o)
	case write:
		return dir.Open(ctx, url)
	default:
		return dir.OpenReadOnly(at.Path)
	}
}

func backupVerify() *cobra.Command {
	o := restore.Options{DryRun: true, AcceptLoss: true, Config: new(run.Config), Logger: slog.New(slog.DiscardHandler)}
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "verify --from URL",
		Short: "Check that a restore from a bucket would have all archived data",
		Long: `Do all that a restore from a bucket would do, and write nothing. The command fails if
archived data would be lost. The bucket may be that of a running cluster, or a copy. It lacks the
records that are only in the brokers' logs, so the output says how recent it is.

This finds every object that is missing or truncated, and damage in the objects that describe
the others. It reads no records, so only --deep finds a flipped bit in those.`,
		Example:     "  varve backup verify --from s3://my-bucket/varve\n  varve backup verify --from dir:///mnt/backup --deep",
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the bucket was not completely verified"),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := load(cmd, ""); err != nil {
				return err
			}
			if o.SourceBucket, err = openBucketURL(cmd.Context(), "from", o.From, false, s3.Options{}); err != nil {
				return err
			}
			defer func() { _ = o.SourceBucket.Close() }()
			res, err := restore.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			defer res.Close()
			sum := summarize(res.Plan)
			if asJSON {
				err = printJSON(cmd.OutOrStdout(), sum)
			} else {
				sum.print(cmd.OutOrStdout())
				printReach(cmd.OutOrStdout(), res, o.From, false)
				printVerdict(cmd.OutOrStdout(), sum, o.Deep)
			}
			if err == nil && len(sum.Losses) > 0 {
				err = fmt.Errorf("a restore from %s would lose data", o.SourceBucket.Location())
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.From, "from", "", "URL of the bucket to verify: s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
	flags.StringVar(&o.Snapshot, "snapshot", "", "id of the snapshot to verify (default: all archived records)")
	flags.BoolVar(&o.Deep, "deep", false, "also read and check every record")
	flags.BoolVar(&asJSON, "json", false, "print the result as JSON")
	run.MarkBuckets(flags, "from")
	return cmd
}

// planSummary is what "backup verify" and "backup copy" print.
type planSummary struct {
	Snapshot string    `json:"snapshot,omitempty"`
	Created  time.Time `json:"snapshot_time,omitzero"`
	Streams  int       `json:"streams"`
	Records  uint64    `json:"records"`
	Bytes    uint64    `json:"bytes"`
	Losses   []string  `json:"losses"`
	Notices  []string  `json:"notices"`

	Newest   time.Time `json:"newest_record_time,omitzero"`
	Beyond   uint64    `json:"left_behind_records,omitempty"`
	Changing bool      `json:"incomplete,omitempty"`
}

func summarize(p *restore.Plan) planSummary {
	s := planSummary{Streams: p.Streams, Losses: []string{}, Notices: append([]string{}, p.Notices...)}
	if p.Snapshot != nil {
		s.Snapshot, s.Created = p.Snapshot.ID.String(), p.Snapshot.Created.Time()
		for i := 0; p.Exact && i < len(p.Snapshot.Missing); i++ {
			m := p.Snapshot.Missing[i]
			s.Notices = append(s.Notices, fmt.Sprintf("shard %s may lack its newest records, because the snapshot could not reach it: %s", m.Shard, m.Why))
		}
	}
	s.Records, s.Bytes, s.Beyond, s.Changing = p.Records, p.Bytes, p.Beyond, p.Changing
	if p.LastAppend != 0 {
		s.Newest = p.LastAppend.Time()
	}
	for _, loss := range p.Losses {
		s.Losses = append(s.Losses, loss.String())
	}
	return s
}

func (s planSummary) print(w io.Writer) {
	for _, notice := range s.Notices {
		printLine(w, "note: %s", notice)
	}
	for _, loss := range s.Losses {
		printLine(w, "lost: %s", loss)
	}
	if s.Snapshot != "" {
		printLine(w, "snapshot %s, created %s", s.Snapshot, s.Created.Format(time.RFC3339))
	}
	printLine(w, "%s, %s, %s", unit.Count(s.Streams, "stream"), unit.Count(s.Records, "record"), unit.RoundSize(s.Bytes))
}

func printVerdict(w io.Writer, s planSummary, deep bool) {
	switch {
	case len(s.Losses) > 0:
	case s.Changing:
		printLine(w, "no loss was found, but not everything could be checked; --snapshot verifies objects that stay")
	case deep && s.Beyond > 0:
		printLine(w, "a restore would have all archived data that was not left behind; every record was read")
	case deep:
		printLine(w, "a restore would lose nothing that is archived; every record was read")
	default:
		printLine(w, "a restore would find all of its objects; --deep also reads every record")
	}
}
