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
		Use: "salvage DIRECTORY", Short: "Give up the corrupt part of a log that keeps a broker from starting; it cannot be undone",
		Long: `Give up the corrupt part of a log that keeps a broker from starting. The log is kept up
to the corruption. The directory gets a new storage id, so its replicas are untrusted: each
is rebuilt from other brokers, or, if it is the only one, goes on from what is left of it
and the bucket. Stop the broker and copy the directory first.

Without --yes, the command only says what would be given up.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !holdsLog(args[0]) {
				return usage("%s holds no log: name a data directory, the server's --data", args[0])
			}
			done, err := wal.Salvage(vfs.OS(), args[0], !yes)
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
			_, err = fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "yes, give it up")
	return cmd
}
