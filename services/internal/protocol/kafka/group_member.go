package kafka

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api/groupapi"
)

// This file has the requests of a group's members. What the coordinator keeps is copied, so that it
// does not hold on to a whole request.

func (s *Server) joinGroup(ctx context.Context, c *call, r *kmsg.JoinGroupRequest) kmsg.Response {
	member := groupapi.ClassicMember{
		ID: r.MemberID, Instance: strings.Clone(valueOf(r.InstanceID)), Client: strings.Clone(c.clientID), Host: c.host,
		SessionTimeout: time.Duration(r.SessionTimeoutMillis) * time.Millisecond,
	}
	if r.Version > 0 { // Without a rebalance timeout, the session timeout applies.
		member.RebalanceTimeout = time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond
	}
	for _, p := range r.Protocols[:min(len(r.Protocols), groupapi.MaxOffers+1)] {
		member.Offers = append(member.Offers, groupapi.Offer{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	member.Streams = subscribedTopics(r.ProtocolType, member.Offers)
	var owned map[string][]uint32
	if len(member.Offers) > 0 {
		owned = claimedPartitions(member.Offers[0].Metadata)
	}
	j, err := s.api.Classic.Join(ctx, c.caller, groupapi.ClassicJoin{
		Group: c.group(r.Group), Type: r.ProtocolType, Member: member, Invite: r.Version >= 4, KeepLeading: r.Version >= 9, Owned: owned,
	})
	out := &kmsg.JoinGroupResponse{ErrorCode: c.groupCode(err), Generation: -1, MemberID: r.MemberID}
	if errors.Is(err, groupapi.ErrMemberIDRequired) {
		out.MemberID = j.Member
	}
	if err != nil {
		if r.Version < 7 {
			out.Protocol = new("")
		}
		return out
	}
	out.Generation, out.ProtocolType, out.Protocol = j.Generation, &j.Type, &j.Protocol
	out.MemberID, out.LeaderID, out.SkipAssignment = j.Member, j.Leader, j.SkipAssignment
	for _, m := range j.Members {
		metadata, _ := m.Metadata(j.Protocol)
		out.Members = append(out.Members, kmsg.JoinGroupResponseMember{MemberID: m.ID, InstanceID: nullIfEmpty(m.Instance), ProtocolMetadata: metadata})
	}
	return out
}

func (s *Server) syncGroup(ctx context.Context, c *call, r *kmsg.SyncGroupRequest) kmsg.Response {
	shares := make(map[string]groupapi.Share, len(r.GroupAssignment))
	for _, a := range r.GroupAssignment {
		share := groupapi.Share{Data: bytes.Clone(a.MemberAssignment)}
		if r.ProtocolType == nil || *r.ProtocolType == consumerType {
			share.Shards = assignedPartitions(share.Data)
		}
		shares[a.MemberID] = share
	}
	synced, err := s.api.Classic.Sync(ctx, c.caller, groupapi.ClassicSync{
		ClassicCaller: c.member(r.Group, r.MemberID, r.InstanceID, r.Generation), Type: r.ProtocolType, Protocol: r.Protocol, Shares: shares,
	})
	if synced.Mixed {
		_, synced.Share.Data = nativePayloads(&groupapi.ClassicMember{Share: synced.Share})
	}
	return &kmsg.SyncGroupResponse{
		ErrorCode: c.groupCode(err), ProtocolType: nullIfEmpty(synced.Type), Protocol: nullIfEmpty(synced.Protocol), MemberAssignment: synced.Share.Data,
	}
}

func (s *Server) heartbeat(ctx context.Context, c *call, r *kmsg.HeartbeatRequest) kmsg.Response {
	err := s.api.Classic.Heartbeat(ctx, c.caller, c.member(r.Group, r.MemberID, r.InstanceID, r.Generation))
	return &kmsg.HeartbeatResponse{ErrorCode: c.groupCode(err)}
}

func (s *Server) leaveGroup(ctx context.Context, c *call, r *kmsg.LeaveGroupRequest) kmsg.Response {
	members := r.Members
	if r.Version < 3 {
		members = []kmsg.LeaveGroupRequestMember{{MemberID: r.MemberID}}
	}
	leavers := make([]groupapi.Leaver, len(members))
	for i, m := range members {
		leavers[i] = groupapi.Leaver{Member: m.MemberID, Instance: valueOf(m.InstanceID)}
	}
	c.auditLeave(ctx, r)
	refusals, err := s.api.Classic.Leave(ctx, c.caller, c.group(r.Group), leavers)
	out := &kmsg.LeaveGroupResponse{ErrorCode: c.groupCode(err)}
	for i, refusal := range refusals {
		out.Members = append(out.Members, kmsg.LeaveGroupResponseMember{MemberID: members[i].MemberID, InstanceID: members[i].InstanceID, ErrorCode: c.groupCode(refusal)})
	}
	if r.Version < 3 && err == nil {
		out.ErrorCode = out.Members[0].ErrorCode
	}
	return out
}
