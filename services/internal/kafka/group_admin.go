package kafka

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
)

const (
	// classicGroupType is the only type of group that ListGroups reports.
	classicGroupType = "classic"
	// nativeAssignor stands for the server's own assignment of a native group.
	nativeAssignor = "varve"
	// groupOperations has the bits of the operations READ, DELETE and DESCRIBE. A caller that can
	// see a group may do all three.
	groupOperations = 1<<3 | 1<<6 | 1<<8
)

func groupState(phase api.GroupPhase) string {
	switch phase {
	case api.GroupJoining:
		return "PreparingRebalance"
	case api.GroupSyncing:
		return "CompletingRebalance"
	case api.GroupStable:
		return "Stable"
	}
	return "Empty"
}

func groupProtocolType(g *api.ClassicGroup) string {
	if g.Native {
		return consumerType
	}
	return g.Type
}

func (s *Server) describeGroups(ctx context.Context, c *call, r *kmsg.DescribeGroupsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := &kmsg.DescribeGroupsResponse{}
	for _, name := range withoutRepeats(r.Groups, itself) {
		answer := kmsg.DescribeGroupsResponseGroup{Group: name, AuthorizedOperations: math.MinInt32}
		g, err := s.api.Classic.Describe(ctx, c.principal, c.group(name))
		if err == nil {
			err = c.describeGroup(&answer, &g)
		}
		if errors.Is(err, api.ErrNoGroup) || errors.Is(err, api.ErrGroupName) {
			answer.State = "Dead"
		} else if answer.ErrorCode = c.groupCode(err); err == nil && r.IncludeAuthorizedOperations {
			answer.AuthorizedOperations = groupOperations
		}
		out.Groups = append(out.Groups, answer)
	}
	return out
}

// describeGroup fills in a description. As in Kafka, only a stable group shows its payloads.
func (c *call) describeGroup(out *kmsg.DescribeGroupsResponseGroup, g *api.ClassicGroup) error {
	var members []kmsg.DescribeGroupsResponseGroupMember
	size := 0
	for _, m := range g.Members {
		member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: nullIfEmpty(m.Instance), ClientID: m.Client}
		if g.Native {
			member.ProtocolMetadata, member.MemberAssignment = nativePayloads(&m)
		} else if member.ClientHost = "/" + m.Host; g.Phase == api.GroupStable {
			member.ProtocolMetadata, _ = m.Metadata(g.Protocol)
			member.MemberAssignment = m.Share.Data
		}
		size += 256 + len(m.ID) + len(m.Instance) + len(m.Client) + len(member.ProtocolMetadata) + len(member.MemberAssignment)
		members = append(members, member)
	}
	if !c.reserve(int64(size)) {
		return errNoMemory
	}
	out.State, out.ProtocolType, out.Members = groupState(g.Phase), groupProtocolType(g), members
	if g.Phase == api.GroupStable {
		if out.Protocol = g.Protocol; g.Native {
			out.Protocol = nativeAssignor
		}
	}
	return nil
}

func (s *Server) listGroups(ctx context.Context, c *call, r *kmsg.ListGroupsRequest) kmsg.Response {
	groups, err := s.api.Classic.List(ctx, c.principal, c.namespace)
	out := &kmsg.ListGroupsResponse{ErrorCode: c.groupCode(err)}
	if out.ErrorCode == CodeNotCoordinator { // The client has asked this broker on purpose.
		out.ErrorCode = CodeCoordinatorLoadInProgress
	}
	passes := func(filter []string, value string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(strings.TrimSpace(f), value) })
	}
	wanted := map[string]bool{}
	for _, phase := range []api.GroupPhase{api.GroupEmpty, api.GroupJoining, api.GroupSyncing, api.GroupStable} {
		wanted[groupState(phase)] = passes(r.StatesFilter, groupState(phase)) && passes(r.TypesFilter, classicGroupType)
	}
	for _, g := range groups {
		if state := groupState(g.Phase); wanted[state] {
			out.Groups = append(out.Groups, kmsg.ListGroupsResponseGroup{Group: g.Name, ProtocolType: groupProtocolType(&g), GroupState: state, GroupType: classicGroupType})
		}
	}
	return out
}

func (s *Server) deleteGroups(ctx context.Context, c *call, r *kmsg.DeleteGroupsRequest) kmsg.Response {
	out := &kmsg.DeleteGroupsResponse{}
	for _, name := range withoutRepeats(r.Groups, itself) {
		err := api.Conclude(ctx, "kafka.DeleteGroups", s.api.Classic.Delete(ctx, c.principal, c.group(name)))
		out.Groups = append(out.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: c.groupCode(err)})
	}
	return out
}
