//go:build unix

package cli

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/shell"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

func backupExport() *cobra.Command {
	o := restore.Options{DryRun: true, Export: true, AcceptLoss: true, Config: new(run.Config), Logger: slog.New(slog.DiscardHandler)}
	var logs []string
	cmd := &cobra.Command{
		Use:   "export --from URL --to DIR",
		Short: "Save the records that a restore has left behind",
		Long: `Write the records that a restored cluster lacks to unrestored.ndjson in a directory: those that
a restore to a snapshot has discarded, and those that the old cluster archived after it was
replaced. The bucket has them until "varve cluster inherit". With --logs, the old brokers'
unarchived records are added.

The bucket is only read, and its cluster may be running. Deleted streams and aborted transactions
are left out. Records of transactions with an unknown outcome go to undecided.ndjson.`,
		Example:     "  varve backup export --from s3://my-bucket/varve --to unrestored --logs /mnt/old/b1",
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("nothing was exported"),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := load(cmd, ""); err != nil {
				return err
			}
			if o.SourceBucket, err = openBucketURL(cmd.Context(), "from", o.From, false, s3.Options{}); err != nil {
				return err
			}
			defer func() { _ = o.SourceBucket.Close() }()
			if err := prepareExport(o.Config.Data); err != nil {
				return err
			}
			for _, dir := range logs {
				o.Logs = append(o.Logs, restore.LogDir{Dir: dir})
			}
			res, err := restore.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			defer res.Close()
			out := cmd.OutOrStdout()
			for _, loss := range res.Losses {
				warnf(cmd.ErrOrStderr(), "lost: %s", loss)
			}
			for _, notice := range res.Notices {
				printLine(out, "note: %s", notice)
			}
			if printLine(out, "exported %s", unit.Count(res.Exported, "record")); res.Exported > 0 {
				printLine(out, "%s", appendAdvice(o.Config.Data))
			}
			return nil
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.From, "from", "", "URL of the restored cluster's bucket: s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
	flags.StringVar(&o.Config.Data, "to", "", "directory for the files, which is created if necessary")
	flags.StringArrayVar(&logs, "logs", nil, "data directory of a stopped broker of the old cluster; may be repeated")
	run.MarkBuckets(flags, "from")
	return cmd
}

// prepareExport creates a directory, and refuses one with an earlier export.
func prepareExport(dir string) error {
	if dir == "" || strings.Contains(dir, "://") {
		return usage("--to needs the path of a directory for the exported records")
	}
	for _, name := range []string{restore.ExportFile, restore.UndecidedFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return usage("%s has %s already: give --to another directory", dir, name)
		}
	}
	return os.MkdirAll(dir, 0o700)
}

func appendAdvice(dir string) string {
	return fmt.Sprintf("remove the records that you do not want from the export, and append the rest with `varve append --format ndjson --as-exported < %s`",
		shell.Quote(filepath.Join(dir, restore.ExportFile)))
}
