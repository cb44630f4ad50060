package connect

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/groupapi"
)

// This file implements groupapi.Forwarder.

func (f *forwarder) JoinGroup(ctx context.Context, r groupapi.JoinRequest) (groupapi.Member, error) {
	out, err := f.consumers.JoinGroup(via(ctx, f), &varvev1.JoinGroupRequest{
		Group: r.Group, Streams: r.Streams, Member: r.Member, Client: r.Client, Incarnations: incarnationsOut(r.Incarnations),
		SessionTimeout: durationpb.New(r.SessionTimeout), ReleaseTimeout: durationpb.New(r.ReleaseTimeout),
	})
	return groupMemberIn(out.GetMember()), leaderErrorIn(err)
}

func (f *forwarder) Heartbeat(ctx context.Context, r groupapi.HeartbeatRequest) (groupapi.Member, error) {
	out, err := f.consumers.Heartbeat(via(ctx, f), &varvev1.HeartbeatRequest{
		Group: r.Group, Streams: r.Streams, Member: r.Member, Released: each(r.Released, grantOut), Generation: r.Generation, Wait: durationpb.New(r.Wait),
		Finished: each(r.Finished, finishedOut),
	})
	return groupMemberIn(out.GetMember()), leaderErrorIn(err)
}

func (f *forwarder) LeaveGroup(ctx context.Context, r groupapi.MemberRef) error {
	_, err := f.consumers.LeaveGroup(via(ctx, f), &varvev1.LeaveGroupRequest{Group: r.Group, Streams: r.Streams, Member: r.Member})
	return leaderErrorIn(err)
}

func (f *forwarder) StampCommits(ctx context.Context, r groupapi.StampRequest) ([]groupapi.Stamp, error) {
	out, err := f.consumers.StampCommits(via(ctx, f), &varvev1.StampCommitsRequest{
		Group: r.Group, Member: r.Member, Stream: r.Stream, Incarnation: uint64(r.Incarnation), Grants: each(r.Grants, grantOut),
	})
	return each(out.GetStamps(), func(m *varvev1.CommitStamp) groupapi.Stamp {
		return groupapi.Stamp{Lineage: m.GetLineage(), Generation: m.GetGeneration()}
	}), leaderErrorIn(err)
}

func (f *forwarder) CommitShards(ctx context.Context, r groupapi.MemberCommitRequest) ([]groupapi.Progress, error) {
	m := &varvev1.CommitShardsRequest{Group: r.Group, Member: r.Member, Rewind: r.Rewind, Commits: each(r.Commits, memberCommitOut)}
	if r.Transaction != nil {
		m.Transaction = transactionProducerOut(*r.Transaction)
	}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.consumers.CommitShards(via(ctx, f), m)
	return each(out.GetShards(), progressIn), leaderErrorIn(err)
}

func (f *forwarder) GetProgress(ctx context.Context, r groupapi.ProgressRequest) ([]groupapi.Progress, error) {
	m := &varvev1.GetProgressRequest{Group: r.Group, Shards: r.Shards}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.consumers.GetProgress(via(ctx, f), m)
	return each(out.GetShards(), progressIn), leaderErrorIn(err)
}

func (f *forwarder) DescribeGroup(ctx context.Context, r groupapi.GroupRef) (groupapi.ConsumerGroup, error) {
	out, err := f.consumers.DescribeGroup(via(ctx, f), &varvev1.DescribeGroupRequest{Group: r.Group, Streams: r.Streams})
	return consumerGroupIn(out.GetGroup()), leaderErrorIn(err)
}

func (f *forwarder) ListGroups(ctx context.Context, r groupapi.ListGroupsRequest) ([]groupapi.ConsumerGroup, error) {
	out, err := f.consumers.ListGroups(via(ctx, f), &varvev1.ListGroupsRequest{Namespace: r.Namespace, PageToken: r.PageToken, PageSize: r.PageSize, Partition: r.Partition})
	return each(out.GetGroups(), consumerGroupIn), leaderErrorIn(err)
}

func (f *forwarder) DeleteGroup(ctx context.Context, r groupapi.GroupRef) (int, error) {
	out, err := f.consumers.DeleteGroup(via(ctx, f), &varvev1.DeleteGroupRequest{Group: r.Group, Streams: r.Streams})
	return int(out.GetPositions()), leaderErrorIn(err)
}
