//go:build unix

package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node/restore"
)

func restoreCommand() *cobra.Command {
	var cfg run.Config
	var file, from, into string
	var o restore.Options
	var asJSON bool
	var logs []string
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Create a new cluster from a bucket",
		Long: `Create a new cluster from a bucket after the old cluster's machines are lost. No objects are
copied: the new cluster reads them where they are.

Give the same flags or --config file as for "varve server", and start the server when the restore
has finished. If the catalog has several members, start the other members' brokers first, with
--await-restore. Without that flag, they would create a new cluster in the empty bucket of --into.

Each stream gets its newest settings and all its archived records. Groups and queues return to a
moment up to which all streams were archived, so they may repeat work. Tokens return, but are
disabled. With --snapshot, everything returns to the state of that snapshot, except that streams
deleted since then stay deleted. "varve stream undelete" can bring them back afterwards.

The new cluster takes over the bucket. If the old cluster still runs, it stops archiving and
deleting objects, and cannot start again. The restore therefore asks first, unless that cluster
has shut down. Until the new one starts, "varve cluster take-back" undoes the restore. For a drill,
use --into: the objects are copied to another bucket, and the old cluster is not affected.

Acknowledged records that had not been archived are lost, unless data directories of the old
brokers have survived. Give each with --logs. Their records are restored as far as they are known
to be committed, and the rest is exported to unrestored.ndjson in the new data directory.

If archived records are missing from the bucket, the restore stops and lists them. Put the objects
back, or run it again with --accept-loss. The output shows the next offset of each shard, and ends
with the steps that are left.`,
		Example: `  varve restore --from s3://my-bucket/varve --data /var/lib/varve --dry-run
  varve restore --config varve.yaml --snapshot 1-42 --include logs`,
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the restore is incomplete; run the same command again before you start the server"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, file); err != nil {
				return err
			}
			if len(logs) > 0 && o.Snapshot != "" {
				return usage("--logs adds the newest records, and --snapshot discards them: give only one of the two")
			}
			if o.LogReplicas < 0 || o.LogReplicas > catalog.MaxMembers {
				return usage("--logs-replicas %d: want 1 to %d", o.LogReplicas, catalog.MaxMembers)
			}
			var err error
			given := o.Include
			if o.Include, err = includedNames(given); err != nil {
				return err
			}
			objects := cfg.Objects
			cfg.Objects = cmp.Or(from, objects)
			if err := cfg.Validate(); err != nil {
				return err
			}
			if err := cfg.BypassProxy(); err != nil {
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
			if err := checkRestoreBuckets(cmd.ErrOrStderr(), o.From, objects, into); err != nil {
				return err
			}
			if into == "" {
				o.Confirm = func(warning string) error {
					warnf(cmd.ErrOrStderr(), "%s. For a drill, use --into", warning)
					if o.DryRun {
						return nil
					}
					return confirm(cmd, "this replaces the owner of %s with a new cluster", o.From)
				}
			}
			if o.Copy = into != "" && !o.DryRun; o.Copy {
				cfg.Objects = into
				if err := cfg.Validate(); err != nil {
					return err
				}
			}
			out := cmd.OutOrStdout()
			o.Config, o.Logger = &cfg, logger
			o.Copying = showCopying(cmd.ErrOrStderr())
			for _, dir := range logs {
				o.Logs = append(o.Logs, restore.LogDir{Dir: dir})
			}
			run.PaceCollector()
			cfg.ApplyLimits(cmd.Flags(), logger)
			plan, err := restore.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			defer plan.Close()
			if len(o.Include) > 0 && plan.Streams == 0 {
				warnf(cmd.ErrOrStderr(), "--include matches no stream in the bucket")
			}
			for _, value := range given {
				names, _ := includedNames([]string{value}) // It was checked above.
				if plan.Streams > 0 && !slices.ContainsFunc(names, func(name string) bool { return plan.Matched[name] }) {
					warnf(cmd.ErrOrStderr(), "--include %s matches no stream in the bucket", value)
				}
			}
			for _, loss := range plan.Losses {
				warnf(cmd.ErrOrStderr(), "lost: %s", loss)
			}
			if asJSON {
				err, out = printRestoredJSON(out, plan.Plan), cmd.ErrOrStderr()
			} else {
				err = printRestored(out, plan.Plan, o.Snapshot != "")
			}
			printRemainder(out, plan, &o)
			return err
		},
	}
	cfg.Bind(cmd.Flags())
	cmd.Flags().StringVar(&file, "config", "", "YAML file with the new server's configuration")
	cmd.Flags().StringVar(&from, "from", "", "URL of the bucket to restore from (default: --objects)")
	cmd.Flags().StringVar(&into, "into", "", "URL of another bucket for the new cluster; the objects are copied there")
	cmd.Flags().StringVar(&o.Snapshot, "snapshot", "", "id of the snapshot to return to (default: restore all archived records)")
	cmd.Flags().StringArrayVar(&o.Include, "include", nil, "restore only this NAMESPACE or [NAMESPACE/]STREAM; a name without a slash selects both the namespace and the stream in \"default\"; may be repeated")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what would be restored, and change nothing")
	cmd.Flags().BoolVar(&o.AcceptLoss, "accept-loss", false, "restore what is left if archived records are missing from the bucket")
	cmd.Flags().BoolVar(&o.Deep, "deep", false, "also read and check every record, which finds flipped bits")
	cmd.Flags().StringArrayVar(&logs, "logs", nil, "data directory of a stopped broker of the old cluster, whose unarchived records are restored too; may be repeated")
	cmd.Flags().IntVar(&o.LogReplicas, "logs-replicas", 0, "number of replicas that a shard had in the old cluster (default: what the bucket records, or else 3)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON for each restored shard")
	run.MarkBuckets(cmd.Flags(), "from", "into")
	return reportInterruption(asksFirst(cmd))
}

// includedNames returns the namespaces and full stream names that the values of --include select.
// It refuses a value that can match nothing, because a restore takes over the bucket.
func includedNames(values []string) (names []string, err error) {
	for _, value := range values {
		namespace, stream, hasSlash := strings.Cut(value, "/")
		if hasSlash && (stream == "" || stream == "*") && meta.ValidateNamespace(namespace) == nil {
			names = append(names, namespace)
			continue
		}
		name, err := meta.ParseStreamName(value)
		if err != nil {
			return nil, usage("--include: %w", err)
		}
		if names = append(names, name.String()); !hasSlash {
			names = append(names, value)
		}
	}
	return names, nil
}
