package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func clusterDrain(r *remote) *cobra.Command {
	var undo, noWait bool
	cmd := &cobra.Command{
		Use:   "drain BROKER",
		Short: "Move a broker's shards to other brokers",
		Long: `Move a broker's shards to other brokers. Leadership moves at once, and replicas start to move
after 30s. The command waits until the broker holds no replicas.

Every shard keeps a majority of its replicas. A drain is refused if too few other brokers are in
service for that. To shrink a cluster further, first restart its brokers with a lower --replicas.

The broker stays in the draining state until it restarts or you run the command with --undo.`,
		Example: `  varve cluster drain b2
  varve cluster drain b2 --undo`,
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the broker may still be draining; see \"varve cluster brokers\", and run the command again to wait, or with --undo to cancel"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx, cancel := r.bounded(cmd.Context())
				defer cancel()
				b, err := c.DrainBroker(ctx, args[0], undo)
				if err != nil {
					return err
				}
				outcome := "is draining: leadership moves now, and replicas move later"
				switch {
				case undo:
					outcome = "is no longer draining"
				case !noWait:
					outcome = "is empty: you can shut it down permanently"
					b, err = r.awaitDrained(cmd, c, args[0])
				}
				if err != nil {
					return err
				}
				return r.print(cmd, b, func(w io.Writer) { printLine(w, "%s %s", args[0], outcome) })
			})
		},
	}
	cmd.Flags().BoolVar(&undo, "undo", false, "stop draining the broker, so that it takes shards again")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "start the drain and return without waiting for the broker to be empty")
	return cmd
}

// awaitDrained waits until a draining broker holds no replicas, or the drain cannot proceed.
func (r *remote) awaitDrained(cmd *cobra.Command, c *sdk.Client, id string) (*sdk.Broker, error) {
	var bar *progress
	var all uint64
	for {
		b, others, err := r.drainState(cmd.Context(), c, id)
		if err != nil {
			return b, err
		}
		if bar == nil {
			all = b.GetHolds()
			bar = newProgress(cmd.ErrOrStderr(), "moving shards", int64(all))
			defer bar.end()
		}
		bar.at(int64(all - min(all, b.GetHolds())))
		replicas := unit.Count(b.GetHolds(), "replica")
		switch {
		case b.GetHolds() == 0:
			return b, nil
		case !b.GetRegistered():
			return b, fmt.Errorf("broker %s stopped while it held %s: other brokers, if there are any, start to rebuild its replicas after 5m", id, replicas)
		case !b.GetDraining():
			return b, fmt.Errorf("broker %s still holds %s, but a restart or --undo canceled the drain: run the command again", id, replicas)
		case others == 0:
			return b, fmt.Errorf("there is no other broker to take the shards of %s: start one; %s keeps serving until then", id, id)
		case b.GetLeads() == 0 && b.GetStuck() == b.GetHolds():
			return b, fmt.Errorf("broker %s leads no shards, but %s cannot move, because every other running broker has a replica of the same shard: "+
				"start another broker, or one that is down, and run the command again, or restart the brokers with a lower --replicas; "+
				"%s keeps draining unless you add --undo, and you can stop it temporarily while \"varve cluster status --check\" passes", id, replicas, id)
		}
		job.Sleep(cmd.Context(), time.Second)
		if err := context.Cause(cmd.Context()); err != nil {
			return b, err
		}
	}
}

// drainState returns a broker and the number of other brokers that can take its shards.
func (r *remote) drainState(ctx context.Context, c *sdk.Client, id string) (b *sdk.Broker, others int, err error) {
	ctx, cancel := r.bounded(ctx)
	defer cancel()
	list, err := c.Brokers(ctx, id)
	if err != nil {
		return nil, 0, err
	}
	if len(list) == 0 { // The broker is down and holds no replicas.
		return &sdk.Broker{Id: id}, 0, nil
	}
	s, err := c.ClusterStatus(ctx)
	for _, other := range s.GetBrokers() {
		if other != id && !slices.Contains(s.GetDraining(), other) {
			others++
		}
	}
	return list[0], others, err
}
