package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

func featureCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use: "feature", Short: "List what later releases brought, and begin to use it",
		Long: `What changes the stored bytes comes as a feature. After an upgrade nothing of that is
used, so that the release before can still be started. Once all brokers have the new one,
run "varve feature finalize --all". A new cluster starts with all features finalized.`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(featureList(r), featureFinalize(r))
	return cmd
}

func featureList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the features that any broker has", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				list, err := c.Features(cmd.Context())
				if err != nil {
					return err
				}
				for _, f := range list {
					if err := r.print(cmd, f, func(w io.Writer) { fmt.Fprintf(w, "%s\t%s\n", f.GetName(), describeFeature(f)) }); err != nil {
						return err
					}
				}
				if len(list) == 0 {
					fmt.Fprintln(cmd.ErrOrStderr(), "varve: no broker has a feature that would have to be finalized")
				}
				return nil
			})
		},
	}
}

func describeFeature(f *sdk.Feature) string {
	switch {
	case f.GetFinalized():
		return "finalized"
	case len(f.GetLacking()) > 0:
		return "not finalized: " + strings.Join(f.GetLacking(), ", ") + " can't do it yet"
	case len(f.GetAbsent()) > 0:
		return "not finalized: all running brokers can do it; down: " + strings.Join(f.GetAbsent(), ", ")
	}
	return "not finalized: all brokers can do it"
}
