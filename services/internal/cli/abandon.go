package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// abandon holds the arguments of `varve shard abandon`.
type abandon struct {
	*remote
	cmd     *cobra.Command
	shard   uint32
	lost    []string // storage ids
	brokers []string
	dryRun  bool
}

func shardAbandon(r *remote) *cobra.Command {
	a := &abandon{remote: r}
	var dryRun, yes bool
	cmd := &cobra.Command{
		Use:   "abandon [[NAMESPACE/]STREAM]",
		Short: "Bring an offline shard back without its lost replicas",
		Long: `Bring an offline shard back without its lost replicas. The shard continues from the most
complete data that a broker or the bucket has. Records that only the lost replicas had are
lost. This cannot be undone.

Name the lost brokers with --broker, or single replicas with --lost; "varve shard describe"
shows them. Make sure that those brokers are stopped and stay stopped. Without a stream, the
command applies to every shard that is offline because of the named brokers.

Without --yes, or with --dry-run, the command only shows what would be lost.`,
		Example: `  varve shard abandon --broker b2 --broker b3
  varve shard abandon logs/app --shard 1 --broker b2 --broker b3 --yes`,
		Args:        cobra.MaximumNArgs(1),
		Annotations: ifInterrupted("some shards may still be offline; run the command again to continue"),
		RunE: func(cmd *cobra.Command, args []string) error {
			a.cmd, a.dryRun = cmd, dryRun || !yes
			if len(args) == 1 {
				return r.call(cmd, func(c *sdk.Client) error { return a.one(c, args[0]) })
			}
			if len(a.brokers) == 0 || len(a.lost) > 0 || cmd.Flags().Changed("shard") {
				return usage("name a stream, or use --broker without --lost and --shard to abandon the replicas of every offline shard on a broker")
			}
			return r.calls(cmd, a.all)
		},
	}
	cmd.Flags().Uint32Var(&a.shard, "shard", 0, "number of the shard whose lost replicas are abandoned")
	cmd.Flags().StringArrayVar(&a.brokers, "broker", nil, "name of a broker that is permanently lost; may be repeated")
	cmd.Flags().StringArrayVar(&a.lost, "lost", nil, "storage id of a replica that is permanently lost; may be repeated")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show which records would be lost, and change nothing")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm that the records on the lost replicas are given up permanently")
	return cmd
}

// one abandons a shard that was named.
func (a *abandon) one(c *sdk.Client, stream string) error {
	s, err := changedShard(a.cmd, c, stream, a.shard)
	if err != nil {
		return err
	}
	lost := a.lost
	if len(a.brokers) > 0 {
		d, err := c.DescribeShard(a.cmd.Context(), s)
		if err != nil {
			return err
		}
		lost = append(lost, a.storageIDs(d.GetMissing())...)
	}
	done, err := c.AbandonShard(a.cmd.Context(), s, lost, a.dryRun)
	if err != nil {
		return err
	}
	return a.print(s, done)
}

// storageIDs returns the storage ids of the missing replicas on the named brokers.
func (a *abandon) storageIDs(missing []*varvev1.MissingCopy) (ids []string) {
	for _, m := range missing {
		if slices.Contains(a.brokers, m.GetMember().GetBroker()) {
			ids = append(ids, m.GetMember().GetStorage())
		}
	}
	return ids
}

// all abandons every shard that waits for the named brokers. A shard that fails does not stop the
// others.
func (a *abandon) all(c *sdk.Client) error {
	done, failed := 0, map[string]error{}
	for {
		ctx, cancel := a.bounded(a.cmd.Context())
		list, err := c.WaitingShards(ctx, a.brokers...)
		cancel()
		if err != nil {
			return err
		}
		before := done
		for _, w := range list.GetShards() {
			s := sdk.Shard{Stream: w.GetStream(), Number: w.GetShard(), Incarnation: w.GetIncarnation()}
			if w.GetQuorum() || failed[s.String()] != nil {
				continue // The shard can elect a leader, or it has failed before.
			}
			ctx, cancel := a.bounded(a.cmd.Context())
			one, err := c.AbandonShard(ctx, s, a.storageIDs(w.GetMissing()), a.dryRun)
			cancel()
			if err != nil {
				if cause := context.Cause(a.cmd.Context()); cause != nil {
					return cause
				}
				failed[s.String()] = err
				printLine(a.cmd.ErrOrStderr(), "varve: %s", err)
				continue
			}
			done++
			if err := a.print(s, one); err != nil {
				return err
			}
		}
		if !list.GetMore() || a.dryRun || done == before {
			return a.summarize(done, len(failed), list.GetMore())
		}
	}
}

// summarize reports the outcome of abandoning several shards.
func (a *abandon) summarize(done, failed int, more bool) error {
	who := strings.Join(a.brokers, ", ")
	switch {
	case failed > 0:
		return fmt.Errorf("could not abandon %s waiting for %s: see the errors above", unit.Count(failed, "shard"), who)
	case done == 0:
		return errors.New("no shard waits for " + who + ": there is nothing to abandon")
	case more:
		warnf(a.cmd.ErrOrStderr(), "the list ends after %s; more shards wait for %s", unit.Count(done, "shard"), who)
	}
	return nil
}

func (a *abandon) print(s sdk.Shard, done *sdk.Abandoned) error {
	if !a.json {
		return a.remote.print(a.cmd, done, func(w io.Writer) { describeAbandon(w, s, done, a.dryRun) })
	}
	b, err := protojson.Marshal(done)
	if err != nil {
		return err
	}
	out := map[string]any{}
	if err := json.Unmarshal(b, &out); err != nil {
		return err
	}
	out["stream"], out["shard"], out["done"] = s.Stream, s.Number, !a.dryRun
	return printJSON(a.cmd.OutOrStdout(), out)
}

func describeAbandon(w io.Writer, s sdk.Shard, a *sdk.Abandoned, dryRun bool) {
	verb := "continues"
	if dryRun {
		verb = "would continue"
	}
	source := map[string]string{
		"copy":    "from the most complete remaining replica",
		"bucket":  "from its archived records",
		"nothing": "without records, because it has no replica and no archive",
	}[a.GetSource()]
	printLine(w, "shard %s %d %s %s", s.Stream, s.Number, verb, source)
	printLine(w, "  kept: offsets below %d (log entries up to LSN %d)", a.GetNextOffset(), a.GetKeptLsn())
	printLine(w, "  lost: any records at offset %d or later", a.GetNextOffset())
	if committed := a.GetCommittedLsn(); committed > a.GetKeptLsn() {
		printLine(w, "  lost: at least %s, starting at LSN %d", unit.Count(committed-a.GetKeptLsn(), "acknowledged log entry"), a.GetKeptLsn()+1)
	}
	if a.GetMayTearTransactions() {
		printLine(w, "  transactions: open ones are aborted, and committed ones may be torn; \"varve snapshot list\" shows the atomic snapshots")
	}
	for _, m := range a.GetGivenUp() {
		printLine(w, "  abandoned replica: %s storage %s", m.GetBroker(), m.GetStorage())
	}
	if dryRun {
		printLine(w, "  nothing was changed; to abandon the replicas, run the command with --yes and without --dry-run")
	}
}
