//go:build unix

package cli

import (
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

func clusterTakeBack() *cobra.Command {
	var objects string
	var force bool
	cmd := &cobra.Command{
		Use:   "take-back CLUSTER --objects URL",
		Short: "Undo a restore that took a cluster's bucket by mistake",
		Long: `Give a bucket back to the cluster from which a restore took it. CLUSTER is that cluster's id.
Its status, its log and the error of its start show the whole command.

This works until a broker of the restored cluster starts. It deletes what the restore wrote to the
bucket, and the restored cluster can never start. Running brokers of CLUSTER resume archiving.
The command needs the brokers' access to the bucket, and no server.`,
		Example:     "  varve cluster take-back 0f8fad5b-d9cb-469f-a165-70867728950e --objects s3://my-bucket/varve",
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("neither cluster may be able to use the bucket; run the command again"),
		PreRunE:     loadFirst,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := meta.ParseClusterID(args[0])
			if err != nil {
				return usage("%w", err)
			}
			unix.Umask(0o077)
			b, err := openBucketURL(cmd.Context(), "objects", objects, true, s3.Options{})
			if err != nil {
				return err
			}
			defer func() { _ = b.Close() }()
			undone, err := owner.TakeBack(cmd.Context(), b, id, force)
			if err != nil {
				return err
			}
			if flagValue(cmd, "json") == "true" {
				return printJSON(cmd.OutOrStdout(), map[string]any{"cluster": id.String(), "undone_restores": len(undone)})
			}
			for _, c := range undone {
				printLine(cmd.OutOrStdout(), "undid the restore of cluster %s: erase its data directories", c.Cluster)
			}
			printLine(cmd.OutOrStdout(), "cluster %s owns %s", id, b.Location())
			return nil
		},
	}
	cmd.Flags().StringVar(&objects, "objects", "", "URL of the cluster's bucket: s3://BUCKET[/PREFIX][?endpoint=URL] or dir:///PATH")
	cmd.Flags().BoolVar(&force, "force", false, "below format level 4, confirm that the restored cluster never started, and that its data directories are erased")
	run.MarkBuckets(cmd.Flags(), "objects")
	return cmd
}
