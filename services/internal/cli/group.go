package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/unit"
)

func groupCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "group",
		Short: "List, describe, reset and delete consumer groups",
		Long: `A consumer group stores a read position for each shard of a stream, so that
"varve read --group" continues where it stopped. These commands apply to all shards.`,
		Example: `  varve group list logs/app
  varve group reset logs/app indexer --to earliest`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(groupList(r), groupDescribe(r), groupReset(r), groupDelete(r))
	return reportInterruption(cmd)
}

// place is how far a group has read a shard, or all of them together.
type place struct {
	Group     string    `json:"group"`
	Shard     *uint32   `json:"shard,omitempty"`
	Shards    int       `json:"shards,omitempty"`
	Offset    *uint64   `json:"offset,omitempty"`
	Behind    uint64    `json:"behind"`
	Trimmed   uint64    `json:"trimmed"`
	Committed time.Time `json:"committed"`
}

// shardsOf are the shards of a stream as it is now.
func shardsOf(ctx context.Context, c *sdk.Client, stream string) ([]sdk.Shard, error) {
	s, err := c.GetStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	all := make([]sdk.Shard, s.GetShards())
	for i := range all {
		all[i] = sdk.Shard{Stream: stream, Number: uint32(i), Incarnation: s.GetIncarnation()}
	}
	return all, nil
}

// positions are those of a group, or for "" of each, in all shards.
func positions(ctx context.Context, c *sdk.Client, stream, group string) (all []sdk.GroupPosition, err error) {
	shards, err := shardsOf(ctx, c, stream)
	for _, s := range shards {
		of, err := c.Positions(ctx, s, group)
		if err != nil {
			return nil, err
		}
		all = append(all, of...)
	}
	if err == nil && group != "" && len(all) == 0 {
		return nil, fmt.Errorf("group %s has no position in %s: \"varve group list %[2]s\" lists the groups", group, stream)
	}
	return all, err
}

func groupList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "list [NAMESPACE/]STREAM",
		Short:   "List a stream's groups and how many records each is behind",
		Example: "  varve group list logs/app",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			stream := qualifyStream(args[0])
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := positions(cmd.Context(), c, stream, "")
				if err != nil {
					return err
				}
				slices.SortStableFunc(all, func(a, b sdk.GroupPosition) int { return cmp.Compare(a.Group, b.Group) })
				var groups []place
				for _, p := range all {
					if n := len(groups); n == 0 || groups[n-1].Group != p.Group {
						groups = append(groups, place{Group: p.Group})
					}
					g := &groups[len(groups)-1]
					g.Shards, g.Behind, g.Trimmed = g.Shards+1, g.Behind+p.Behind(), g.Trimmed+p.Trimmed
					if p.Committed.After(g.Committed) {
						g.Committed = p.Committed
					}
				}
				if len(groups) == 0 && !r.json {
					printLine(cmd.ErrOrStderr(), "varve: %s has no groups", stream)
				}
				return r.places(cmd, groups)
			})
		},
	}
}

func groupDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "describe [NAMESPACE/]STREAM GROUP",
		Short:   "Show a group's position in each shard",
		Example: "  varve group describe logs/app indexer",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			stream := qualifyStream(args[0])
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := positions(cmd.Context(), c, stream, args[1])
				if err != nil {
					return err
				}
				return r.places(cmd, each(all))
			})
		},
	}
}

func each(all []sdk.GroupPosition) []place {
	out := make([]place, len(all))
	for i, p := range all {
		out[i] = place{Group: p.Group, Shard: &p.Next.Shard, Offset: &p.Next.Offset, Behind: p.Behind(), Trimmed: p.Trimmed, Committed: p.Committed}
	}
	return out
}

// places prints one line each.
func (r *remote) places(cmd *cobra.Command, all []place) error {
	if !r.json {
		return printText(cmd.OutOrStdout(), func(w io.Writer) {
			for i := range all {
				all[i].line(w)
			}
		})
	}
	for i := range all {
		if err := printJSON(cmd.OutOrStdout(), &all[i]); err != nil {
			return err
		}
	}
	return nil
}

func (p *place) line(w io.Writer) {
	text := escape(p.Group)
	if p.Shard != nil {
		text += fmt.Sprintf("\tshard %d\tnext offset %d", *p.Shard, *p.Offset)
	}
	text += fmt.Sprintf("\t%d behind\tcommitted %s", p.Behind, p.Committed.Format(time.RFC3339))
	if p.Trimmed > 0 {
		text += fmt.Sprintf("\t%d trimmed before the group read them", p.Trimmed)
	}
	printLine(w, "%s", styled(text))
}

func groupReset(r *remote) *cobra.Command {
	var to string
	shard := -1
	cmd := &cobra.Command{
		Use:   "reset [NAMESPACE/]STREAM GROUP --to POSITION",
		Short: "Move a group to another position",
		Long: `Move a group to another position in all shards, or in the one that --shard names. Stop the
group's readers first. A group that does not exist is created.`,
		Example: `  varve group reset logs/app indexer --to earliest
  varve group reset logs/app indexer --to "1h ago"
  varve group reset logs/app indexer --shard 3 --to 1200`,
		Args:        cobra.ExactArgs(2),
		Annotations: ifInterrupted("the group may have moved in only some shards; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			stream := qualifyStream(args[0])
			if to == "" {
				return usage("--to is missing: give earliest, latest, an offset, -N or a time")
			}
			from, err := parseFrom("to", to)
			if err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				shards, err := shardsOf(cmd.Context(), c, stream)
				if err != nil {
					return err
				}
				if cmd.Flags().Changed("shard") {
					if shard < 0 || shard >= len(shards) {
						return usage("--shard %d does not exist: %s has %s, numbered from 0", shard, stream, unit.Count(len(shards), "shard"))
					}
					shards = shards[shard : shard+1]
				}
				places := make([]sdk.Position, len(shards)) // all are found before the group moves anywhere
				for i, s := range shards {
					if places[i], err = begins(cmd.Context(), c, s, from); err != nil {
						return err
					}
				}
				moved := make([]sdk.GroupPosition, len(places))
				for i, at := range places {
					if moved[i], err = c.CommitPosition(cmd.Context(), stream, args[1], at, sdk.CommitOptions{Rewind: true}); err != nil {
						return err
					}
				}
				return r.places(cmd, each(moved))
			})
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "new position of the group: earliest, latest, an offset, -N for N records before the end, or a time such as "+unit.TimeForms+"; a time without a zone is local")
	cmd.Flags().IntVar(&shard, "shard", -1, "number of the only shard in which to move the group; without this flag, it moves in all shards")
	return cmd
}

// begins is where a read of a shard would begin.
func begins(ctx context.Context, c *sdk.Client, s sdk.Shard, from sdk.ReadOption) (sdk.Position, error) {
	t, err := c.CheckTail(ctx, s)
	at := sdk.Position{Shard: s.Number, Offset: t.Next, Incarnation: t.Incarnation, Lineage: t.Lineage}
	if err != nil {
		return at, err
	}
	for r, err := range c.Read(ctx, s.Stream, from, sdk.InShard(s.Number), sdk.InIncarnation(s.Incarnation), sdk.Limit(1)) {
		if err != nil {
			return at, err
		}
		at = r.Position()
	}
	return at, nil
}

func groupDelete(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:         "delete [NAMESPACE/]STREAM GROUP",
		Short:       "Delete a group's positions in all shards",
		Example:     "  varve group delete logs/app indexer",
		Args:        cobra.ExactArgs(2),
		Annotations: ifInterrupted("the group may remain in some shards; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			stream := qualifyStream(args[0])
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := positions(cmd.Context(), c, stream, args[1])
				if err != nil {
					return err
				}
				for _, p := range all {
					if err := c.ForgetPosition(cmd.Context(), sdk.Shard{Stream: stream, Number: p.Next.Shard, Incarnation: p.Next.Incarnation}, args[1]); err != nil {
						return err
					}
				}
				if r.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"group": args[1], "shards": len(all)})
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "deleted group %s of %s\n", escape(args[1]), escape(stream))
				return err
			})
		},
	}
}
