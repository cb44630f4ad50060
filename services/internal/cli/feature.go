package cli

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

func featureCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "feature",
		Short: "List and finalize the features that change stored formats",
		Long: `A feature is a change to a stored format. After an upgrade, new features stay off, so that you
can roll back to the previous release. When all brokers run the new release, run
"varve feature finalize --all". A new cluster starts with all features finalized.`,
		Example: `  varve feature list
  varve feature finalize --all`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(featureList(r), featureFinalize(r))
	return reportInterruption(cmd)
}

func featureList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the features and whether they are finalized",
		Example: "  varve feature list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				list, err := c.Features(cmd.Context())
				if err != nil {
					return err
				}
				if len(list) == 0 {
					printLine(cmd.ErrOrStderr(), "varve: no broker has a feature to finalize")
				}
				return printMessages(cmd, r, "FEATURE\tSTATE", list, func(w io.Writer, f *sdk.Feature) { printLine(w, "%s\t%s", f.GetName(), describeFeature(f)) })
			})
		},
	}
}

func describeFeature(f *sdk.Feature) string {
	switch {
	case f.GetFinalized():
		return "finalized"
	case len(f.GetLacking()) > 0:
		return "not finalized: not supported by " + strings.Join(f.GetLacking(), ", ")
	case len(f.GetAbsent()) > 0:
		return "not finalized: all running brokers support it; down: " + strings.Join(f.GetAbsent(), ", ")
	}
	return "not finalized: all brokers support it"
}
