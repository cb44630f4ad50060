package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cli/migrate"
)

func (m *migration) promoteCommand() *cobra.Command {
	var o migrate.PromoteOptions
	cmd := &cobra.Command{
		Use:   "promote --from HOST:PORT TOPIC...",
		Short: "Finish the copies of topics, and open them to clients",
		Long: `Wait until no client uses the topics at the source, copy their last records and the positions
of their groups, and open the streams. A "*" in a TOPIC matches any characters.

For the shortest pause, start this command first. Then stop the producers and the consumers,
and start them with Varve's address when the command has succeeded. Topics that share a group must be
promoted together. A promotion cannot be undone, and records that reach Kafka later are not copied.`,
		Example:     "  varve migrate promote --from kafka:9092 orders payments\n  varve migrate promote --from kafka:9092 '*'",
		Args:        cobra.MinimumNArgs(1),
		Annotations: ifInterrupted("some topics may be promoted; run the command again to finish"),
		RunE: func(cmd *cobra.Command, args []string) error {
			m.options.Topics.Include = strings.Split(strings.Join(args, ","), ",")
			if o.Still < 0 || o.Wait < 0 {
				return usage("--still and --wait must not be negative")
			}
			return m.run(cmd, func(ctx context.Context, mover *migrate.Mover) error {
				o.Waiting = printWaiting(cmd.ErrOrStderr())
				promoted, err := mover.Promote(ctx, o)
				if len(promoted) == 0 {
					return err
				}
				return errors.Join(err, m.printPromoted(cmd.OutOrStdout(), promoted))
			})
		},
	}
	cmd.Flags().DurationVar(&o.Still, "still", 3*time.Second, "how long the ends and the positions at the source must not change")
	cmd.Flags().DurationVar(&o.Wait, "wait", 5*time.Minute, "how long to wait for that, once the copy has caught up")
	cmd.Flags().BoolVar(&o.VisibleGroupsOnly, "visible-groups-only", false, "promote although the source's user may not describe the cluster; groups that it cannot see lose their positions")
	return reportInterruption(cmd)
}

// printWaiting returns a function that says why a promotion waits, when that changes and at most every few seconds.
func printWaiting(w io.Writer) func(why string) {
	const every = 2 * time.Second
	var last string
	var printed time.Time
	return func(why string) {
		if why != last && time.Since(printed) >= every {
			last, printed = why, time.Now()
			printLine(w, "waiting, because %s", why)
		}
	}
}

func (m *migration) printPromoted(out io.Writer, topics []migrate.PromotedTopic) error {
	if m.json {
		return printJSON(out, map[string]any{"promoted": topics})
	}
	return printText(out, func(w io.Writer) {
		for _, t := range topics {
			switch {
			case t.Before:
				printLine(w, "%s was promoted before, and is open", t.Topic)
			case len(t.Groups) == 0:
				printLine(w, "promoted %s, with %s and no group", t.Topic, unit.Count(t.Partitions, "partition"))
			default:
				printLine(w, "promoted %s, with %s and the positions of %s", t.Topic, unit.Count(t.Partitions, "partition"), strings.Join(t.Groups, ", "))
			}
		}
	})
}
