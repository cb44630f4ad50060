package cli

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func leftOutCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "left-out",
		Short: "List, adopt and purge the streams that a restore left out",
		Long: `List, adopt and purge the streams that are in the bucket, and that a restore left out.

A stream that "restore --include" left out is reserved: a new stream cannot use its name.
A stream that was created after the snapshot of "restore --snapshot" is discarded: its name is
free, and "varve cluster inherit" deletes it. Both can be adopted while they exist.`,
		Example: "  varve left-out list",
		RunE:    needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(leftOutList(r), leftOutAdopt(r), leftOutPurge(r))
	return reportInterruption(cmd)
}

func leftOutList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the left-out streams", Example: "  varve left-out list --json", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx, timeout, cancel := r.listing(cmd.Context())
				defer cancel()
				all := new(varvev1.ListLeftOutResponse)
				for s, err := range paged(timeout, c.LeftOut(ctx)) {
					if err != nil {
						return err
					}
					all.Streams = append(all.Streams, s)
				}
				return r.print(cmd, all, func(w io.Writer) {
					printLine(w, "STREAM\tSTATE\tINCARNATION\tCREATED")
					for _, s := range all.GetStreams() {
						state := "reserved"
						if s.GetDiscarded() {
							state = "discarded"
						}
						printLine(w, "%s\t%s\t%d\t%s", s.GetName(), state, s.GetIncarnation(), s.GetCreateTime().AsTime().Format(time.RFC3339))
					}
				})
			})
		},
	}
}

func leftOutAdopt(r *remote) *cobra.Command {
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "adopt [NAMESPACE/]STREAM|NAMESPACE/...",
		Short: "Take left-out streams into the cluster, with all of their archived records",
		Long: `Take left-out streams into the cluster, with all of their archived records, groups and queues.
No record is copied. Each call lists the whole bucket, so name many streams at once, and raise
--timeout for a large bucket.`,
		Example:     "  varve left-out adopt logs/app\n  varve left-out adopt logs/ billing/",
		Args:        cobra.MinimumNArgs(1),
		Annotations: ifInterrupted("some streams may be adopted; check with \"varve left-out list\""),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				done, err := c.AdoptLeftOut(cmd.Context(), selectedNames(args), acceptLoss)
				if err != nil {
					return err
				}
				for _, loss := range done.GetLosses() {
					warnf(cmd.ErrOrStderr(), "lost: %s", loss)
				}
				return r.print(cmd, done, func(w io.Writer) { printLine(w, "adopted %s", unit.Count(done.GetStreams(), "stream")) })
			})
		},
	}
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "adopt what is left if archived records are missing from the bucket")
	return cmd
}

func leftOutPurge(r *remote) *cobra.Command {
	cmd := &cobra.Command{
		Use:         "purge [NAMESPACE/]STREAM|NAMESPACE/*...",
		Short:       "Delete left-out streams permanently, and free their names",
		Example:     "  varve left-out purge logs/app --yes",
		Args:        cobra.MinimumNArgs(1),
		Annotations: ifInterrupted("some streams may be purged; check with \"varve left-out list\""),
		RunE: func(cmd *cobra.Command, args []string) error {
			selection, err := describePurge(args)
			if err != nil {
				return err
			}
			if err := confirm(cmd, "this deletes the records of %s, also from the snapshots", selection); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				n, err := c.PurgeLeftOut(cmd.Context(), selectedNames(args))
				if err != nil {
					return err
				}
				return r.print(cmd, &varvev1.PurgeLeftOutResponse{Streams: n}, func(w io.Writer) { printLine(w, "purged %s", unit.Count(n, "stream")) })
			})
		},
	}
	return asksFirst(cmd)
}

// describePurge names what the arguments select. It refuses "NAMESPACE/", which a script passes if its variable is not set.
func describePurge(args []string) (string, error) {
	texts := make([]string, len(args))
	for i, arg := range args {
		namespace, name, hasSlash := strings.Cut(arg, "/")
		switch {
		case hasSlash && name == "":
			return "", usage("the name after %s is empty: name a stream, or write '%[1]s*' for all left-out streams of the namespace", arg)
		case name == "*":
			texts[i] = "every left-out stream of " + namespace
		default:
			texts[i] = qualifyStream(arg)
		}
	}
	return strings.Join(texts, ", "), nil
}

// selectedNames turns "NAMESPACE/" and "NAMESPACE/*" into a namespace, and any other argument into the full name of a stream.
func selectedNames(args []string) (names []string) {
	for _, arg := range args {
		name, rest, hasSlash := strings.Cut(arg, "/")
		if !hasSlash || rest != "" && rest != "*" {
			name = qualifyStream(arg)
		}
		names = append(names, name)
	}
	return names
}
