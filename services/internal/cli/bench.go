package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/loadtest/command"
	"github.com/varve-io/varve/loadtest/driver/varve"
)

func benchCommand() *cobra.Command {
	var flags command.Flags
	var server, namespace string
	cmd := &cobra.Command{
		Use:   "bench WORKLOAD",
		Short: "Put load on a running cluster, verify every record, and report",
		Long: "Put load on a running cluster, verify every record, and report. The run makes streams of its own and\n" +
			"deletes them in the end; flat out it writes gigabytes. The exit code is 0 only if the run is verified.\n\n" + command.Examples(false),
		Example: "  varve bench latency --rate 50000 --out results\n  varve bench mixed --print > mine.yaml",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			if err := load(cmd, ""); err != nil {
				return err
			}
			w, err := flags.Workload(args[0])
			if err == nil {
				_, err = w.Resolve()
			}
			switch {
			case err != nil:
				return usage("%w", err)
			case flags.Print:
				return command.Print(cmd.OutOrStdout(), w)
			case len(w.Faults) > 0:
				return usage("workload %s has faults, which need a cluster of their own: run `go run ./loadtest %s` in Varve's source tree", w.Name, args[0])
			case w.Cluster.Nodes > 0 || w.Cluster.Store != "" || len(w.Cluster.Flags) > 0:
				fmt.Fprintf(cmd.ErrOrStderr(), "varve: the workload's cluster section does not apply: %s is used as it is\n", server)
			}
			opening, cancel := context.WithTimeout(cmd.Context(), 10*time.Second)
			defer cancel()
			target, err := varve.Open(opening, server, namespace)
			if err != nil {
				return err
			}
			return flags.Run(cmd.Context(), target, w, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	flags.Bind(cmd.Flags())
	cmd.Flags().StringVar(&server, "server", defaultServer, "address of a server, or several with commas between")
	cmd.Flags().StringVar(&namespace, "namespace", "bench", "namespace of the run's streams; made if it is missing")
	return cmd
}
