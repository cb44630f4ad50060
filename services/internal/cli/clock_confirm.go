package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

func clockCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{Use: "clock", Short: "Resume expiry by age after a jump of the clock or a long stop", RunE: needVerb}
	r.bindCall(cmd)
	cmd.AddCommand(&cobra.Command{
		Use: "confirm", Short: "Declare the broker's clock to be right",
		Long: `Declare the clock of the broker that --server names to be right. Expiry by age
resumes there, and on every broker whose clock agrees with it.

Check the time first: "varve cluster status" shows it while expiry is suspended. If the
clock is ahead, records expire early and for good.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				done, err := c.ConfirmClock(cmd.Context())
				if err != nil {
					return err
				}
				return r.print(cmd, done, func(w io.Writer) {
					_, _ = fmt.Fprintf(w, "confirmed the clock of broker %s at %s; records expire by age\n", done.GetBroker(), done.GetTime().AsTime().Format(time.RFC3339))
				})
			})
		},
	})
	return cmd
}
