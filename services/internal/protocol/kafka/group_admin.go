package kafka

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/base/groupid"
)

const (
	// nativeAssignor stands for the server's own assignment of a native group.
	nativeAssignor = "varve"
	// groupOperations has the bits of the operations READ, DELETE and DESCRIBE. A caller that can
	// see a group may do all three.
	groupOperations = 1<<3 | 1<<6 | 1<<8
)

func groupState(phase groupapi.GroupPhase) string {
	switch phase {
	case groupapi.GroupJoining:
		return "PreparingRebalance"
	case groupapi.GroupSyncing:
		return "CompletingRebalance"
	case groupapi.GroupStable:
		return "Stable"
	}
	return "Empty"
}

func typeAndState(g *groupapi.ClassicGroup) (kind, state string) {
	switch {
	case g.Incremental == nil:
		return "classic", groupState(g.Phase)
	case g.Incremental.Moving():
		return consumerType, "Reconciling"
	}
	return consumerType, groupState(g.Phase)
}

// wordFilter accepts the words of a list in any case, or all words if the list is empty.
func wordFilter(words []string) func(string) bool {
	wanted := map[string]bool{}
	for _, word := range words {
		wanted[strings.ToLower(strings.TrimSpace(word))] = true
	}
	return func(word string) bool { return len(wanted) == 0 || wanted[strings.ToLower(word)] }
}

func groupProtocolType(g *groupapi.ClassicGroup) string {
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
		g, err := s.api.Classic.Describe(ctx, c.caller, c.group(name))
		if err == nil {
			err = c.describeGroup(&answer, &g)
		}
		if errors.Is(err, groupapi.ErrNoGroup) || errors.Is(err, groupapi.ErrGroupName) {
			answer.State = "Dead"
			if r.Version >= 6 { // KIP-1043
				answer.ErrorCode, answer.ErrorMessage = CodeGroupIDNotFound, new(api.Clip("Group "+name+" not found."))
			}
		} else if answer.ErrorCode = c.groupCode(err); err == nil && r.IncludeAuthorizedOperations {
			answer.AuthorizedOperations = groupOperations
		}
		out.Groups = append(out.Groups, answer)
	}
	return out
}

// describeGroup fills in a description. As in Kafka, only a stable group shows its payloads.
func (c *call) describeGroup(out *kmsg.DescribeGroupsResponseGroup, g *groupapi.ClassicGroup) error {
	var members []kmsg.DescribeGroupsResponseGroupMember
	size := 0
	for _, m := range g.Members {
		member := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: nullIfEmpty(m.Instance), ClientID: m.Client}
		if g.Native {
			member.ProtocolMetadata, member.MemberAssignment = nativePayloads(&m)
		} else if member.ClientHost = "/" + m.Host; g.Phase == groupapi.GroupStable {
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
	if g.Phase == groupapi.GroupStable {
		if out.Protocol = g.Protocol; g.Native {
			out.Protocol = nativeAssignor
		}
	}
	return nil
}

func (s *Server) listGroups(ctx context.Context, c *call, r *kmsg.ListGroupsRequest) kmsg.Response {
	if err := s.listing.Acquire(ctx, 1); err != nil {
		return &kmsg.ListGroupsResponse{ErrorCode: c.groupCode(err)}
	}
	defer s.listing.Release(1)
	groups, err := s.api.Classic.List(ctx, c.caller, c.namespace)
	out := &kmsg.ListGroupsResponse{ErrorCode: c.groupCode(err)}
	if out.ErrorCode == CodeNotCoordinator { // The client has asked this broker on purpose.
		out.ErrorCode = CodeCoordinatorLoadInProgress
	}
	wantsType, wantsState := wordFilter(r.TypesFilter), wordFilter(r.StatesFilter)
	for _, g := range groups {
		if kind, state := typeAndState(&g); wantsType(kind) && wantsState(state) {
			out.Groups = append(out.Groups, kmsg.ListGroupsResponseGroup{
				Group: groupid.ID(g.Name), ProtocolType: groupProtocolType(&g), GroupState: state, GroupType: kind,
			})
		}
	}
	return out
}

func (s *Server) deleteGroups(ctx context.Context, c *call, r *kmsg.DeleteGroupsRequest) kmsg.Response {
	out := &kmsg.DeleteGroupsResponse{}
	for _, name := range withoutRepeats(r.Groups, itself) {
		c.auditGroup(ctx, name)
		err := api.Conclude(ctx, "kafka.DeleteGroups", s.api.Classic.Delete(ctx, c.caller, c.group(name)))
		out.Groups = append(out.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: c.groupCode(err)})
	}
	return out
}
