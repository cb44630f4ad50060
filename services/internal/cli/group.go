package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func groupCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "group",
		Short: "List, describe, reset and delete consumer groups",
		Long: `A consumer group stores a read position for each shard of a stream, and shares the shards
among its members ("varve consume"). A group belongs to the namespace of its streams.

With a stream and a group, these commands apply to that stream. With only [NAMESPACE/]GROUP,
they apply to all streams that the group's members have read.`,
		Example: `  varve group list
  varve group describe logs/indexer
  varve group reset logs/app indexer --to earliest`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(groupList(r), withGroupFlag(groupDescribe(r)), withGroupFlag(groupReset(r)), withGroupFlag(asksFirst(groupDelete(r))))
	return reportInterruption(cmd)
}

// withGroupFlag lets a command take STREAM --group GROUP, as those on queues do. It runs before the
// environment is read, so VARVE_GROUP cannot change what the argument means.
func withGroupFlag(cmd *cobra.Command) *cobra.Command {
	action, group := cmd.RunE, cmd.Flags().String("group", "", "name of the group, if the only argument is a stream")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !cmd.Flags().Changed("group"):
			return action(cmd, args)
		case len(args) > 1 || *group == "":
			return usage("name the group once, either after the stream or with --group")
		}
		return action(cmd, []string{args[0], *group})
	}
	return cmd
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
	Stream    string    `json:"stream,omitempty"` // Only where the command covers several.
	Member    string    `json:"member,omitempty"` // The shard's owner.
	Members   int       `json:"members,omitempty"`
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

// shardsAtOnce bounds the concurrent calls of mapShards.
const shardsAtOnce = 64

// mapShards makes a call for each item concurrently, because one about a hibernating shard waits for
// the bucket. It returns the results in order, or the first error.
func mapShards[T, R any](ctx context.Context, items []T, call func(context.Context, T) (R, error)) ([]R, error) {
	results := make([]R, len(items))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(shardsAtOnce)
	for i, item := range items {
		calls.Go(func() (err error) {
			results[i], err = call(ctx, item)
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	return results, nil
}

// positions are those of a group, or for "" of each, in all shards.
func positions(ctx context.Context, c *sdk.Client, stream, group string) (all []sdk.GroupPosition, err error) {
	shards, err := shardsOf(ctx, c, stream)
	if err != nil {
		return nil, err
	}
	found, err := mapShards(ctx, shards, func(ctx context.Context, s sdk.Shard) ([]sdk.GroupPosition, error) {
		return c.Positions(ctx, s, group)
	})
	all = slices.Concat(found...)
	if err == nil && group != "" && len(all) == 0 {
		return nil, fmt.Errorf("group %s has no position in %s: \"varve group list %[2]s\" lists the groups", group, stream)
	}
	return all, err
}

func groupList(r *remote) *cobra.Command {
	var namespace string
	cmd := &cobra.Command{
		Use:   "list [[NAMESPACE/]STREAM]",
		Short: "List groups with their members and how many records each is behind",
		Long: `List the groups that have or had members, with their lag in all streams together. With a
stream, list every group that has a position in it.`,
		Example: `  varve group list
  varve group list logs/app`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return r.calls(cmd, func(c *sdk.Client) error { return r.listAllGroups(cmd, c, namespace) })
			}
			if cmd.Flags().Changed("namespace") {
				return usage("--namespace cannot be used with a stream: write NAMESPACE/STREAM")
			}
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
				if err := addUnreadShards(cmd.Context(), c, stream, all, groups); err != nil {
					return err
				}
				if len(groups) == 0 && !r.json {
					printLine(cmd.ErrOrStderr(), "varve: %s has no groups", stream)
				}
				return r.places(cmd, withMemberCounts(cmd, c, stream, groups))
			})
		},
	}
	cmd.Flags().StringVar(&namespace, "namespace", "", "list only the groups of this namespace")
	return cmd
}

// addUnreadShards adds to each group the records of the shards in which it has no position.
func addUnreadShards(ctx context.Context, c *sdk.Client, stream string, all []sdk.GroupPosition, groups []place) error {
	shards, err := shardsOf(ctx, c, stream)
	for _, s := range shards {
		read := map[string]bool{}
		for _, p := range all {
			read[p.Group] = read[p.Group] || p.Next.Shard == s.Number
		}
		if !slices.ContainsFunc(groups, func(g place) bool { return !read[g.Group] }) {
			continue
		}
		ends, err := c.CheckTail(ctx, s)
		if err != nil && !errors.Is(err, sdk.ErrDenied) {
			return err
		}
		for i := range groups {
			if !read[groups[i].Group] {
				groups[i].Behind += ends.Next - ends.Start
			}
		}
	}
	return err
}

func groupDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:   "describe [[NAMESPACE/]STREAM] GROUP",
		Short: "Show a group's members, and its position, lag and owner in each shard",
		Example: `  varve group describe logs/indexer
  varve group describe logs/app indexer`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return r.call(cmd, func(c *sdk.Client) error { return r.describeWholeGroup(cmd, c, args[0]) })
			}
			stream := qualifyStream(args[0])
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := positions(cmd.Context(), c, stream, args[1])
				if err != nil {
					return err
				}
				return r.places(cmd, withOwners(cmd, c, stream, args[1], each(all)))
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
			if len(all) > 0 {
				printHeading(cmd, w, all[0].heading())
			}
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

func (p *place) heading() string {
	text := "GROUP"
	if p.Stream != "" {
		text += "\tSTREAM"
	}
	if p.Shard != nil {
		text += "\tSHARD\tPOSITION"
	}
	return text + "\tLAG\tLAST COMMIT"
}

func (p *place) line(w io.Writer) {
	text := escape(p.Group)
	if p.Stream != "" {
		text += "\t" + escape(p.Stream)
	}
	if p.Shard != nil {
		text += fmt.Sprintf("\tshard %d\tnext offset %d", *p.Shard, *p.Offset)
	}
	text += fmt.Sprintf("\t%d behind\tcommitted %s", p.Behind, p.Committed.Format(time.RFC3339))
	if p.Member != "" {
		text += "\tmember " + escape(p.Member)
	}
	if p.Members > 0 {
		text += "\t" + unit.Count(p.Members, "member")
	}
	if p.Trimmed > 0 {
		text += fmt.Sprintf("\t%d trimmed before the group read them", p.Trimmed)
	}
	printLine(w, "%s", styled(text))
}

func groupReset(r *remote) *cobra.Command {
	var to string
	shard := -1
	cmd := &cobra.Command{
		Use:   "reset [[NAMESPACE/]STREAM] GROUP --to POSITION",
		Short: "Move a group to another position",
		Long: `Move a group to another position in all shards, or in the one that --shard names. This is
refused while the group has members. Given a stream, a group that does not exist is created.
An offset needs --shard if there are several. A queue keeps its cancellations, and asks first
if it would repeat some jobs and skip earlier ones that are unfinished.`,
		Example: `  varve group reset logs/app indexer --to earliest
  varve group reset logs/app indexer --to "1h ago"
  varve group reset logs/app indexer --shard 3 --to 1200`,
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("the group may have moved in only some shards; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if to == "" {
				return usage("--to is missing: give earliest, latest, an offset, -N or a time")
			}
			from, err := parseFrom("to", to)
			if err != nil {
				return err
			}
			if err := loadReset(cmd); err != nil {
				return err
			}
			anyMoved := false
			err = r.callAsking(cmd, func(c *sdk.Client) error {
				streams, group, err := streamsToReset(cmd.Context(), c, args)
				if err != nil {
					return err
				}
				targets := make([][]sdk.Position, len(streams)) // All are found before the group moves anywhere.
				for i, stream := range streams {
					if targets[i], err = resetTargets(cmd, c, stream, shard, from); err != nil {
						return err
					}
				}
				if n := len(slices.Concat(targets...)); n > 1 && isOffsetOfOneShard(to) {
					return usage("this would move the group in %d shards, each with its own offsets: give a stream and --shard", n)
				}
				var moved []place
				for i, stream := range streams {
					stored, err := resetShards(cmd.Context(), c, stream, group, targets[i])
					anyMoved = anyMoved || slices.ContainsFunc(stored, func(p sdk.GroupPosition) bool { return !p.Committed.IsZero() })
					if err != nil {
						return err
					}
					for _, p := range stored {
						if moved = append(moved, each([]sdk.GroupPosition{p})...); len(args) == 1 {
							moved[len(moved)-1].Stream = stream
						}
					}
				}
				return r.places(cmd, moved)
			})
			if errors.Is(err, errDeclined) && anyMoved {
				return errors.New("the group has moved only in the shards that needed no confirmation")
			}
			return err
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "new position of the group: earliest, latest, an offset, -N for N records before the end, or a time such as "+unit.TimeForms+"; a time without a zone is local")
	cmd.Flags().IntVar(&shard, "shard", -1, "number of the only shard in which to move the group; without this flag, it moves in all shards")
	return asksFirst(cmd)
}

// loadReset reads the environment. It refuses a variable that selects a shard, as [shardSelection.load] does.
func loadReset(cmd *cobra.Command) error {
	chosen := cmd.Flags().Changed("shard")
	if err := load(cmd, ""); err != nil {
		return err
	}
	if cmd.Flags().Changed("shard") && !chosen {
		return usage("VARVE_SHARD selects shard %s: give --shard on the command line, or unset the variable", flagValue(cmd, "shard"))
	}
	return nil
}

// isOffsetOfOneShard reports whether a position is an offset other than 0, which means the same in every shard.
func isOffsetOfOneShard(position string) bool {
	p, err := unit.ParsePosition(position, time.Now())
	return err == nil && p.Kind == unit.AtOffset && p.N > 0
}

// resetShards moves a group in some shards of a stream at once, because each waits for the bucket. If shards only want a
// confirmation, the error has the questions of all of them.
func resetShards(ctx context.Context, c *sdk.Client, stream, group string, targets []sdk.Position) ([]sdk.GroupPosition, error) {
	stored := make([]sdk.GroupPosition, len(targets))
	errs := make([]error, len(targets))
	var resets sync.WaitGroup
	for i, at := range targets {
		resets.Go(func() { stored[i], errs[i] = c.CommitPosition(ctx, stream, group, at, sdk.CommitOptions{Rewind: true}) })
	}
	resets.Wait()
	for _, err := range errs {
		if err != nil && !errors.Is(err, sdk.ErrUnconfirmed) {
			return stored, err
		}
	}
	sameQuestion := func(a, b error) bool { return detailOf(a).GetMessage() == detailOf(b).GetMessage() }
	return stored, errors.Join(slices.CompactFunc(errs, sameQuestion)...)
}

// resetTargets returns where a reset moves a group in each shard of a stream, or in that of --shard.
func resetTargets(cmd *cobra.Command, c *sdk.Client, stream string, shard int, to sdk.ReadOption) ([]sdk.Position, error) {
	shards, err := shardsOf(cmd.Context(), c, stream)
	if err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("shard") {
		if shard < 0 || shard >= len(shards) {
			return nil, usage("--shard %d does not exist: %s has %s, numbered from 0", shard, stream, unit.Count(len(shards), "shard"))
		}
		shards = shards[shard : shard+1]
	}
	return mapShards(cmd.Context(), shards, func(ctx context.Context, s sdk.Shard) (sdk.Position, error) { return begins(ctx, c, s, to) })
}

// begins is where a read of a shard would begin.
func begins(ctx context.Context, c *sdk.Client, s sdk.Shard, from sdk.ReadOption) (sdk.Position, error) {
	if _, err := c.CheckTail(ctx, s); err != nil { // A shard's leader then answers, and knows the latest trim.
		return sdk.Position{}, err
	}
	return c.Seek(ctx, s, from)
}

func groupDelete(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:   "delete [[NAMESPACE/]STREAM] GROUP",
		Short: "Delete a group and its positions",
		Long:  "Delete a group in one stream, or in all of its streams. This is refused while the group has members.",
		Example: `  varve group delete logs/indexer
  varve group delete logs/app indexer`,
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted("the group may remain in some shards; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			streams := "all of its streams"
			if len(args) == 2 {
				streams = qualifyStream(args[0]) + ", and its dead letters if it is a queue"
			}
			if err := confirm(cmd, "this deletes group %s and its positions in %s", args[len(args)-1], streams); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) (err error) {
				group, where, shards := args[len(args)-1], "", 0
				if len(args) == 1 {
					shards, err = c.DeleteGroup(cmd.Context(), group)
				} else {
					where = " of " + qualifyStream(args[0])
					shards, err = deleteGroupIn(cmd.Context(), c, qualifyStream(args[0]), group)
				}
				if err != nil {
					return err
				}
				if r.json {
					return printJSON(cmd.OutOrStdout(), map[string]any{"group": group, "shards": shards})
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "deleted group %s\n", escape(group+where))
				return err
			})
		},
	}
}

// deleteGroupIn deletes a group in one stream. A group that never had members is deleted
// shard by shard, which also works while its coordinator is unavailable.
func deleteGroupIn(ctx context.Context, c *sdk.Client, stream, group string) (shards int, _ error) {
	if g, _ := coordinated(ctx, c, stream, group); g != nil { // After a failure, each shard still refuses for itself.
		return c.DeleteGroup(ctx, group, stream)
	}
	all, err := positions(ctx, c, stream, group)
	if err != nil {
		return 0, err
	}
	if slices.ContainsFunc(all, func(p sdk.GroupPosition) bool { return p.Queue }) { // Its dead letters must go too.
		return len(all), c.Queue(stream, group).Delete(ctx)
	}
	forgotten, err := mapShards(ctx, all, func(ctx context.Context, p sdk.GroupPosition) (struct{}, error) {
		return struct{}{}, c.ForgetPosition(ctx, sdk.Shard{Stream: stream, Number: p.Next.Shard, Incarnation: p.Next.Incarnation}, group)
	})
	return len(forgotten), err
}
