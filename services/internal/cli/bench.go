package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/loadtest/runner/command"
	"github.com/varve-io/varve/loadtest/runner/driver/varve"
	"github.com/varve-io/varve/services/internal/base/run"
)

func benchCommand() *cobra.Command {
	var flags command.Flags
	var server, namespace string
	cmd := &cobra.Command{
		Use:   "bench WORKLOAD",
		Short: "Run a load test against a cluster and verify every record",
		Long: `Run a load test against a cluster, verify every record, and print a report. The test creates
its own streams and deletes them at the end. Without a rate limit it writes gigabytes.
The exit code is 0 only if every check passed.

` + command.Examples(false),
		Example: "  varve bench latency --rate 50000 --out results\n  varve bench mixed --print > mine.yaml",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			if err := load(cmd, ""); err != nil {
				return err
			}
			path, err := pathArgument(cmd, args[0])
			if err != nil {
				return err
			}
			w, err := flags.Workload(path)
			if err == nil {
				_, err = w.Resolve()
			}
			switch {
			case err != nil:
				return usage("%w", err)
			case flags.Print:
				return command.Print(cmd.OutOrStdout(), w)
			case len(w.Faults) > 0:
				return usage("workload %s injects faults, so it needs its own cluster: run `go run ./loadtest %s` in Varve's source tree", w.Name, args[0])
			case w.Cluster.Nodes > 0 || w.Cluster.Store != "" || len(w.Cluster.Flags) > 0:
				warnf(cmd.ErrOrStderr(), "the workload's cluster section is ignored, because the test runs against %s", server)
			}
			if err := requireServer(cmd, server); err != nil {
				return err
			}
			opening, cancel := context.WithTimeout(cmd.Context(), 10*time.Second)
			defer cancel()
			servers, options, err := connection(cmd, server)
			if err != nil {
				return err
			}
			target, err := varve.OpenWith(opening, servers, namespace, options)
			if err == nil {
				err = flags.Run(cmd.Context(), target, w, cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			// A run that was interrupted after it started has its own error, and exits with code 1.
			if signal := (*run.SignalError)(nil); errors.As(err, &signal) {
				return &run.InterruptedError{Signal: signal.Signal, Err: errors.New("interrupted: the load test did not run")}
			}
			return err
		},
	}
	flags.Bind(cmd.Flags())
	cmd.Flags().StringVarP(&server, "server", "s", defaultServer, "address of a server, or a comma-separated list of addresses")
	run.MarkPaths(cmd.Flags(), "out", "export-history")
	cmd.Flags().StringVar(&namespace, "namespace", "bench", "namespace for the test's streams; it is created if it does not exist")
	return cmd
}
