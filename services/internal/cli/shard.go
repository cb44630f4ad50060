package cli

import (
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func shardCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:     "shard",
		Short:   "Describe or move a shard, or abandon its lost replicas",
		Example: "  varve shard describe logs/app --shard 1",
		RunE:    needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(shardDescribe(r), shardMove(r), shardAbandon(r))
	return reportInterruption(cmd)
}

func shardDescribe(r *remote) *cobra.Command {
	var shard uint32
	cmd := &cobra.Command{
		Use:   "describe [NAMESPACE/]STREAM",
		Short: "Show a shard's leader, replicas and archive",
		Long: `Show a shard's state in the catalog, its replica on the broker at --server, and its archive in
the bucket. An LSN is the sequence number of an entry in the shard's log.`,
		Example: `  varve shard describe logs/app
  varve shard describe logs/app --shard 3 --server 10.0.0.2:4400`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				s, err := selectedShard(cmd, c, args[0], shard)
				if err != nil {
					return err
				}
				d, err := c.DescribeShard(cmd.Context(), s)
				if err != nil {
					return err
				}
				return r.print(cmd, d, func(w io.Writer) { describeShard(w, colors(cmd.OutOrStdout()), s, d) })
			})
		},
	}
	cmd.Flags().Uint32Var(&shard, "shard", 0, "number of the shard to describe")
	return cmd
}

func describeShard(w io.Writer, p palette, s sdk.Shard, d *varvev1.DescribeShardResponse) {
	printLine(w, "shard\t%s %d, incarnation %d", s.Stream, s.Number, d.GetIncarnation())
	printLine(w, "catalog\t%s, lineage %016x, epoch %d", d.GetState(), d.GetLineage(), d.GetEpoch())
	if l := d.GetLeader(); l != nil {
		printLine(w, "leader\t%s storage %s", l.GetBroker(), l.GetStorage())
	}
	for _, m := range d.GetMembers() {
		printLine(w, "member\t%s storage %s", m.GetBroker(), m.GetStorage())
	}
	describeMissing(w, d.GetMissing())
	if gone := len(d.GetMissing()); 2*(len(d.GetMembers())-gone) <= len(d.GetMembers()) && gone > 0 {
		printLine(w, "\t%s: restart the missing brokers; if they are permanently lost, see varve shard abandon --help", styled(p.red("no quorum")))
	}
	if c := d.GetCopy(); c != nil {
		role := c.GetRole()
		if c.GetStranger() {
			role += ", untrusted (it may have lost data)"
		}
		printLine(w, "replica\t%s storage %s: %s", c.GetMember().GetBroker(), c.GetMember().GetStorage(), role)
		printLine(w, "\tfirst LSN %d, last LSN %d, committed LSN %d, archived below LSN %d", c.GetFirstLsn(), c.GetLastLsn(), c.GetCommittedLsn(), c.GetArchivedEnd())
		printLine(w, "\t%s (offsets %d to %d, end excluded), %s",
			unit.Count(c.GetTail()-min(c.GetStartOffset(), c.GetTail()), "record"), c.GetStartOffset(), c.GetTail(), unit.Count(c.GetProducers(), "producer"))
		for _, why := range c.GetWaiting() {
			printLine(w, "\twaiting for %s", why)
		}
		if c.GetAlarm() != "" {
			printLine(w, "\t%s %s", styled(p.red("alarm:")), c.GetAlarm())
		}
	}
	if d.GetCopy() == nil {
		printLine(w, "replica\tnone on this broker; to see one, give a member's address with --server")
	}
	if a := d.GetArchive(); a != nil {
		printLine(w, "bucket\t%s", describeRecords(a.GetStartOffset(), a.GetNextOffset()))
		printLine(w, "\tsegments %d, size %s, archived below LSN %d", a.GetSegments(), unit.RoundSize(a.GetBytes()), a.GetEndLsn())
		if n := a.GetPackedRecords(); n > 0 {
			printLine(w, "\t%s in packs", unit.Count(n, "record"))
		}
		if key := a.GetManifest(); key != "" {
			printLine(w, "\tmanifest %s", key)
		}
	}
}

func shardMove(r *remote) *cobra.Command {
	var shard uint32
	var from, to string
	cmd := &cobra.Command{
		Use:   "move [NAMESPACE/]STREAM",
		Short: "Change which brokers hold a shard's replicas",
		Long: `Change which brokers hold a shard's replicas. With both --from and --to, a replica moves. With
only --from, a replica is removed, and with only --to, one is added. The shard stays available
during the move. Archived records are not copied.`,
		Example:     "  varve shard move logs/app --shard 1 --from b1 --to b4",
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the move may still complete; check it with \"varve shard describe\""),
		PreRunE:     loadFirst,
		RunE: func(cmd *cobra.Command, args []string) error {
			if from == "" && to == "" {
				return usage("give --from, --to or both")
			}
			return r.call(cmd, func(c *sdk.Client) error {
				s, err := changedShard(cmd, c, args[0], shard)
				if err != nil {
					return err
				}
				d, err := c.DescribeShard(cmd.Context(), s)
				if err != nil {
					return err
				}
				var brokers []string
				for _, m := range d.GetMembers() {
					if m.GetBroker() != from {
						brokers = append(brokers, m.GetBroker())
					}
				}
				if from != "" && len(brokers) == len(d.GetMembers()) {
					return usage("broker %s does not hold shard %d of %s: \"varve shard describe\" lists the members", from, shard, s.Stream)
				}
				if to != "" && !slices.Contains(brokers, to) {
					brokers = append(brokers, to)
				}
				now, err := c.MoveShard(cmd.Context(), s, brokers)
				if err != nil {
					return err
				}
				return r.print(cmd, now, func(w io.Writer) {
					for _, m := range now.GetMembers() {
						printLine(w, "member\t%s storage %s", m.GetBroker(), m.GetStorage())
					}
				})
			})
		},
	}
	cmd.Flags().Uint32Var(&shard, "shard", 0, "number of the shard to move")
	cmd.Flags().StringVar(&from, "from", "", "broker from which to remove the shard's replica")
	cmd.Flags().StringVar(&to, "to", "", "broker on which to add a replica of the shard")
	return cmd
}
