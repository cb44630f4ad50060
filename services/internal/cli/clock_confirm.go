package cli

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

func clockCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:     "clock",
		Short:   "Resume retention by age after a clock jump or a long downtime",
		Example: "  varve clock confirm",
		RunE:    needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(&cobra.Command{
		Use:   "confirm",
		Short: "Confirm that a broker's clock is correct",
		Long: `Confirm that the clock of the broker at --server is correct. Retention by age resumes on that
broker, and on every broker whose clock agrees with it. On a single broker with a directory as its
bucket, the time for which it was stopped then counts toward retention too.

Check the time first: "varve cluster status" shows it while the clock is in doubt. If the
clock is ahead, records are deleted too early and cannot be recovered.`,
		Example: "  varve clock confirm --server 10.0.0.1:4400",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				done, err := c.ConfirmClock(cmd.Context())
				if err != nil {
					return err
				}
				return r.print(cmd, done, func(w io.Writer) {
					printLine(w, "confirmed the clock of broker %s at %s; it no longer suspends retention by age", done.GetBroker(), done.GetTime().AsTime().Format(time.RFC3339))
				})
			})
		},
	})
	return reportInterruption(cmd)
}
