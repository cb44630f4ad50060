//go:build unix

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/doctor"
)

func doctorCommand() *cobra.Command {
	o := doctor.Options{Config: &run.Config{}}
	var file string
	var asJSON bool
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check the configuration, disk, clock, bucket and peers, and say what to do",
		Long: `Check the configuration, disk, clock, bucket and peers of a server, and say what to do about
each problem. Run it on the server's machine, as the server's user, with the server's flags,
environment and --config.

It is safe beside a running server, whose health it then checks too. It writes one small file
to the data directory and one small object to the bucket, and deletes both.

The exit code is 1 if a check failed. Warnings do not change it.`,
		Example: "  varve doctor\n  varve doctor --config /etc/varve.yaml --json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := load(cmd, file)
			if err == nil {
				_, err = run.Logger(io.Discard, o.Config.LogLevel, o.Config.LogFormat)
			}
			if err == nil {
				o.Server, o.Client, err = connection(cmd, o.Server)
			}
			if o.Timeout <= 0 {
				return usage("--timeout is %s: it must be above 0", unit.Duration(o.Timeout))
			}
			if err != nil {
				return printFindings(cmd.OutOrStdout(), []doctor.Finding{doctor.InvalidConfiguration(err)}, asJSON)
			}
			findings := doctor.Run(cmd.Context(), o)
			if signal, ok := errors.AsType[*run.SignalError](context.Cause(cmd.Context())); ok {
				return &run.InterruptedError{Signal: signal.Signal, Err: errors.New("interrupted before all checks were done")}
			}
			return printFindings(cmd.OutOrStdout(), findings, asJSON)
		},
	}
	flags := cmd.Flags()
	o.Config.Bind(flags)
	flags.StringVar(&file, "config", "", configHelp)
	flags.StringVarP(&o.Server, "server", "s", "", "HOST:PORT of a server that must be running, or several separated by commas (default: the server at --listen, if one runs)")
	flags.DurationVar(&o.Timeout, "timeout", 10*time.Second, "longest time to wait for the bucket, and for the server and its peers")
	flags.BoolVar(&asJSON, "json", false, "print one JSON object with all findings")
	return cmd
}

// printFindings prints the findings, and returns an error if a check failed.
func printFindings(w io.Writer, findings []doctor.Finding, asJSON bool) (err error) {
	var text strings.Builder
	paint := map[doctor.Status]func(string) string{doctor.OK: colors(w).green, doctor.Warning: colors(w).yellow, doctor.Failed: colors(w).red}
	counts := map[doctor.Status]int{}
	for _, f := range findings {
		counts[f.Status]++
		fmt.Fprintf(&text, "%s  %-13s  %s\n", paint[f.Status](fmt.Sprintf("%-7s", f.Status)), f.Check, escape(f.Detail))
		if f.Advice != "" {
			fmt.Fprintf(&text, "%24s%s\n", "", f.Advice)
		}
	}
	if asJSON {
		err = printJSON(w, map[string]any{"ok": counts[doctor.Failed] == 0, "findings": findings})
	} else {
		_, err = fmt.Fprintf(w, "%s\n%s, %s\n", &text, unit.Count(counts[doctor.Failed], "failure"), unit.Count(counts[doctor.Warning], "warning"))
	}
	if err == nil && counts[doctor.Failed] > 0 {
		err = fmt.Errorf("%s failed", unit.Count(counts[doctor.Failed], "check"))
	}
	return err
}
