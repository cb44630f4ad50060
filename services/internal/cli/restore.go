package cli

import (
	"cmp"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/restore"
	"github.com/varve-io/varve/services/internal/run"
)

func restoreCommand() *cobra.Command {
	var cfg run.Config
	var file, from, into string
	var o restore.Options
	var asJSON bool
	cmd := &cobra.Command{
		Use: "restore", Short: "Make a new cluster of what a bucket holds",
		Long: `Make a new cluster of what a bucket holds, after the old one's machines are gone.
Nothing is copied: the new cluster reads the old one's objects where they are.

Say the same flags, or the same --config, as to "varve server", and start the server
when this has ended. Where several brokers have members of the catalog, start the
others first: they wait for it.

Names, settings and tokens come from the newest snapshot, and each stream goes on as far as
the bucket has it. With --snapshot all is as that snapshot has it, but for what was deleted
since: that stays deleted ("varve stream undelete" brings it back afterwards).

The bucket becomes the new cluster's. The old one, should it still run, notices and
archives and deletes nothing more. With --into the objects are copied to another bucket
instead, and the old one is left alone.

Records that were acknowledged and had not reached the bucket are not in it: the list says
where each shard goes on.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, file); err != nil {
				return err
			}
			cfg.Objects = cmp.Or(from, cfg.Objects)
			if err := cfg.Validate(); err != nil {
				return err
			}
			logger, err := run.Logger(cmd.ErrOrStderr(), cfg.LogLevel, cfg.LogFormat)
			if err != nil {
				return err
			}
			unix.Umask(0o077)
			if o.From, err = cfg.ObjectsOrDefault(); err != nil {
				return err
			}
			if o.Copy = into != "" && !o.DryRun; o.Copy {
				cfg.Objects = into
				if err := cfg.Validate(); err != nil {
					return err
				}
			}
			out := cmd.OutOrStdout()
			o.Config, o.Logger = &cfg, logger
			o.Copying = func(plan *restore.Plan, total int64) (func(int64), func()) {
				if !asJSON {
					printLeftBehind(out, plan)
				}
				bar := newProgress(cmd.ErrOrStderr(), "bytes", total)
				return bar.at, bar.end
			}
			run.PaceCollector()
			plan, err := restore.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			if asJSON {
				return printRestoredJSON(out, plan)
			}
			return printRestored(out, plan, o.Snapshot != "")
		},
	}
	cfg.Bind(cmd.Flags())
	cmd.Flags().StringVar(&file, "config", "", "YAML file with settings")
	cmd.Flags().StringVar(&from, "from", "", "the bucket (default: --objects)")
	cmd.Flags().StringVar(&into, "into", "", "copy the objects to this bucket, which becomes the new cluster's")
	cmd.Flags().StringVar(&o.Snapshot, "snapshot", "", "id of a snapshot: all is to be as it was then")
	cmd.Flags().StringArrayVar(&o.Include, "include", nil, "only this NAMESPACE or NAMESPACE/STREAM; may be repeated")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only say what would be restored")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, one shard a line")
	return cmd
}
