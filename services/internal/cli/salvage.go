//go:build unix

package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

func walSalvage() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "salvage DIRECTORY",
		Short: "Discard the corrupt part of a log that prevents a broker from starting",
		Long: `Discard the corrupt part of a log that prevents a broker from starting. The log is kept up to
the corruption. This cannot be undone, so stop the broker and copy the directory first.

The directory gets a new storage id, which makes its replicas untrusted. Each replica is rebuilt
from other brokers. A shard's only replica continues from its remaining log and the bucket.

Without --yes, the command only shows what would be discarded.`,
		Example: `  varve wal salvage /var/lib/varve
  varve wal salvage /var/lib/varve --yes`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := dataDirectory(cmd, args[0])
			if err != nil {
				return err
			}
			done, err := wal.Salvage(vfs.OS(), dir, !yes)
			if err != nil {
				return err
			}
			text := "No corruption keeps this directory from starting. Nothing was changed.\n"
			switch {
			case done.Cause != nil && yes:
				text = done.Action + "\nDone. Start the broker.\n"
			case done.Cause != nil:
				text = fmt.Sprintf("Corruption: %v\n%s\nNothing was changed. Run the command with --yes to do it.\n", done.Cause, done.Action)
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), escapeLines(text))
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm that the corrupt part of the log is discarded permanently")
	return cmd
}
