//go:build unix

package cli

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta/etcdkv"
)

func memberAlone() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "alone DIRECTORY",
		Short: "Recover the catalog from one member after the quorum is lost",
		Long: `Make one member the only member of the catalog. Use this when half or more of the members are
permanently lost. Changes that only the other members had are lost.

DIRECTORY is the data directory of a stopped broker. Choose the broker that ran last. Afterwards,
start it as usual, add new members, and run "varve cluster status" to find offline shards.`,
		Example:     "  varve cluster member alone /var/lib/varve --yes",
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the catalog may not be recovered yet; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := confirm(cmd, "this gives up the other members permanently, with the catalog changes that only they have"); err != nil {
				return err
			}
			dir, err := pathArgument(cmd, args[0])
			if err != nil {
				return err
			}
			recoverFrom := etcdkv.GoAlone
			if force {
				recoverFrom = etcdkv.ForceAlone
			}
			if err := recoverFrom(cmd.Context(), filepath.Join(dir, "catalog")); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "the member in %s is now the only catalog member: start its broker, then add members with \"varve cluster member add\"\n", escape(dir))
			return err
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "count a member as lost although its address accepts connections, if it does not answer")
	return asksFirst(cmd)
}
