package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// This file has the forms of the group commands that cover all streams of a group.

const (
	// membersWait is how long a command on the positions in one stream waits for the members.
	membersWait = 8 * time.Second
	// describeWorkers is the number of groups whose lag a list reads at a time.
	describeWorkers = 8
)

// groupSummary is a group in all of its streams.
type groupSummary struct {
	Group   string   `json:"group"`
	Members int      `json:"members"`
	Streams []string `json:"streams"`
	Behind  uint64   `json:"behind"`
	// Trimmed is the number of records that were trimmed before the group read them. They are missing from Behind.
	Trimmed uint64 `json:"trimmed,omitempty"`
	// Unknown is the number of shards that could not be read, and are missing from Behind.
	Unknown int `json:"unknown_shards,omitempty"`
}

func summarizeGroup(g *varvev1.ConsumerGroup) groupSummary {
	s := groupSummary{Group: g.GetName(), Members: len(g.GetMembers()), Streams: g.GetStreams()}
	for _, shard := range g.GetShards() {
		if s.Behind += shard.GetLag(); shard.GetError() != "" {
			s.Unknown++
		}
		s.Trimmed += trimmedUnread(shard)
	}
	return s
}

// trimmedUnread returns how many records of a shard were trimmed before a group read them.
func trimmedUnread(p *varvev1.ShardProgress) uint64 {
	if p.Offset == nil || p.GetQueue() {
		return 0
	}
	return p.GetStartOffset() - min(p.GetOffset(), p.GetStartOffset())
}

func (s groupSummary) lag() string {
	text := fmt.Sprint(s.Behind)
	if s.Unknown > 0 {
		text = fmt.Sprintf("at least %d (%s unknown)", s.Behind, unit.Count(s.Unknown, "shard"))
	}
	if s.Trimmed > 0 {
		text += fmt.Sprintf(" (%d trimmed before the group read them)", s.Trimmed)
	}
	return text
}

// listAllGroups prints the groups of a namespace, or of all.
func (r *remote) listAllGroups(cmd *cobra.Command, c *sdk.Client, namespace string) error {
	var names []string
	listing, timeout, cancel := r.listing(cmd.Context())
	defer cancel()
	for g, err := range paged(timeout, c.Groups(listing, namespace)) {
		if err != nil {
			return err
		}
		names = append(names, g.GetName())
	}
	groups := make([]groupSummary, len(names))
	calls, ctx := errgroup.WithContext(cmd.Context())
	calls.SetLimit(describeWorkers)
	for i, name := range names {
		calls.Go(func() error {
			ctx, cancel := r.bounded(ctx)
			defer cancel()
			g, err := c.DescribeGroup(ctx, name)
			if groups[i] = summarizeGroup(g); errors.Is(err, sdk.ErrNotFound) {
				return nil // It was deleted in the meantime.
			}
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		return err
	}
	groups = slices.DeleteFunc(groups, func(g groupSummary) bool { return g.Group == "" })
	if r.json {
		for _, g := range groups {
			if err := printJSON(cmd.OutOrStdout(), g); err != nil {
				return err
			}
		}
		return nil
	}
	if len(groups) == 0 {
		printLine(cmd.ErrOrStderr(), `varve: no group has had members; "varve group list STREAM" also lists groups that only store positions`)
		return nil
	}
	return printText(cmd.OutOrStdout(), func(w io.Writer) {
		printLine(w, "GROUP\tMEMBERS\tLAG\tSTREAMS")
		for _, g := range groups {
			printLine(w, "%s\t%d\t%s\t%s", g.Group, g.Members, g.lag(), strings.Join(g.Streams, ", "))
		}
	})
}

// shardKey names a shard within a description.
type shardKey struct {
	stream string
	shard  uint32
}

// shardOwner is the member that owns a shard.
type shardOwner struct {
	id      string
	revoked bool
}

func shardOwners(g *varvev1.ConsumerGroup) map[shardKey]shardOwner {
	owners := map[shardKey]shardOwner{}
	for _, m := range g.GetMembers() {
		for i, grant := range slices.Concat(m.GetAssigned(), m.GetRevoked()) {
			owners[shardKey{grant.GetStream(), grant.GetShard()}] = shardOwner{m.GetId(), i >= len(m.GetAssigned())}
		}
	}
	return owners
}

// describeWholeGroup prints a group's members, and its progress in every shard.
func (r *remote) describeWholeGroup(cmd *cobra.Command, c *sdk.Client, name string) error {
	g, err := c.DescribeGroup(cmd.Context(), name)
	if errors.Is(err, sdk.ErrNotFound) {
		return suggestOtherGroups(cmd.Context(), c, name, err)
	}
	if err != nil {
		return err
	}
	return r.print(cmd, g, func(w io.Writer) {
		s := summarizeGroup(g)
		printLine(w, "group %s: %s, %s, lag %s", s.Group, unit.Count(s.Members, "member"), unit.Count(len(s.Streams), "stream"), s.lag())
		if s.Members > 0 {
			printLine(w, "\nMEMBER\tCLIENT\tSHARDS")
		}
		for _, m := range g.GetMembers() {
			printLine(w, "%s\t%s\t%d", m.GetId(), m.GetClient(), len(m.GetAssigned())+len(m.GetRevoked()))
		}
		printLine(w, "\nSTREAM\tSHARD\tPOSITION\tNEXT OFFSET\tLAG\tMEMBER")
		owners := shardOwners(g)
		for _, p := range g.GetShards() {
			position, member := "-", "-"
			if p.Offset != nil {
				position = fmt.Sprint(p.GetOffset())
			}
			if owner, ok := owners[shardKey{p.GetStream(), p.GetShard()}]; ok {
				if member = owner.id; owner.revoked {
					member += " (releasing)"
				}
			}
			if p.GetError() != "" {
				printLine(w, "%s\t%d\t?\t?\t?\t%s: %s", p.GetStream(), p.GetShard(), member, p.GetError())
			} else {
				printLine(w, "%s\t%d\t%s\t%d\t%d\t%s", p.GetStream(), p.GetShard(), position, p.GetTail(), p.GetLag(), member)
			}
		}
	})
}

// coordinated returns what the coordinator knows of a group in one stream. That is nil for a group
// that never had members.
func coordinated(ctx context.Context, c *sdk.Client, stream, group string) (*varvev1.ConsumerGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, membersWait)
	defer cancel()
	g, err := c.DescribeGroup(ctx, group, stream)
	if errors.Is(err, sdk.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if g.GetGeneration() == 0 {
		return nil, nil
	}
	return g, nil
}

// withOwners adds the owner of each shard to a group's positions in one stream. The positions are
// worth printing without them, so a failure is only a warning.
func withOwners(cmd *cobra.Command, c *sdk.Client, stream, group string, places []place) []place {
	g, err := coordinated(cmd.Context(), c, stream, group)
	if err != nil {
		printLine(cmd.ErrOrStderr(), "varve: the members are unknown: %s", err.Error())
	}
	owners := shardOwners(g)
	for i := range places {
		places[i].Member = owners[shardKey{stream, *places[i].Shard}].id
	}
	return places
}

// withMemberCounts is withOwners for the list of a stream's groups.
func withMemberCounts(cmd *cobra.Command, c *sdk.Client, stream string, places []place) []place {
	ctx, cancel := context.WithTimeout(cmd.Context(), membersWait)
	defer cancel()
	namespace, _, _ := strings.Cut(stream, "/")
	members := map[string]int{}
	for g, err := range c.Groups(ctx, namespace) {
		if err != nil {
			printLine(cmd.ErrOrStderr(), "varve: the members are unknown: %s", err.Error())
		}
		for _, m := range g.GetMembers() {
			if slices.Contains(m.GetStreams(), stream) {
				members[g.GetName()]++
			}
		}
	}
	for i := range places {
		places[i].Members = members[namespace+"/"+places[i].Group]
	}
	return places
}

// streamsToReset returns the streams and the group that the arguments of a reset name. It fails if
// members read one of them, so that a refused reset moves the group nowhere.
func streamsToReset(ctx context.Context, c *sdk.Client, args []string) (streams []string, group string, err error) {
	var g *varvev1.ConsumerGroup
	if len(args) == 2 {
		streams, group = []string{qualifyStream(args[0])}, args[1]
		g, _ = coordinated(ctx, c, streams[0], group) // After a failure, each shard still refuses for itself.
	} else if g, err = c.DescribeGroup(ctx, args[0]); err != nil {
		return nil, "", err
	} else {
		streams = g.GetStreams()
		_, group, _ = strings.Cut(g.GetName(), "/")
	}
	if members := g.GetMembers(); len(members) > 0 {
		return nil, "", fmt.Errorf("group %s has %s: stop them first; a member that has crashed is removed after its session timeout of %s",
			g.GetName(), unit.Count(len(members), "member"), unit.Duration(members[0].GetSessionTimeout().AsDuration()))
	}
	return streams, group, nil
}
