package connect

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// consumerService serves ConsumerService and GroupPeerService.
type consumerService struct{ *Server }

// durationOrZero is durationIn for a field whose absence means zero.
func durationOrZero(field string, d *durationpb.Duration) (time.Duration, error) {
	value, err := durationIn(field, d)
	if value == nil {
		return 0, err
	}
	return *value, err
}

func (s *consumerService) JoinGroup(ctx context.Context, r *varvev1.JoinGroupRequest) (*varvev1.JoinGroupResponse, error) {
	session, sessionErr := durationOrZero("session_timeout", r.GetSessionTimeout())
	release, releaseErr := durationOrZero("release_timeout", r.GetReleaseTimeout())
	if err := cmp.Or(sessionErr, releaseErr); err != nil {
		return nil, err
	}
	member, err := s.api.Consumers.Join(ctx, callerOf(ctx), groupapi.JoinRequest{
		MemberRef: memberRefIn(r), Incarnations: incarnationsIn(r.GetIncarnations()), Client: r.GetClient(), SessionTimeout: session, ReleaseTimeout: release,
	})
	return &varvev1.JoinGroupResponse{Member: groupMemberOut(member)}, err
}

func (s *consumerService) Heartbeat(ctx context.Context, r *varvev1.HeartbeatRequest) (*varvev1.HeartbeatResponse, error) {
	wait, err := durationOrZero("wait", r.GetWait())
	if err != nil {
		return nil, err
	}
	member, err := s.api.Consumers.Heartbeat(ctx, callerOf(ctx), groupapi.HeartbeatRequest{
		MemberRef: memberRefIn(r), Released: each(r.GetReleased(), grantIn), Generation: r.GetGeneration(), Wait: wait,
		Finished: each(r.GetFinished(), finishedIn),
	})
	return &varvev1.HeartbeatResponse{Member: groupMemberOut(member)}, err
}

func (s *consumerService) LeaveGroup(ctx context.Context, r *varvev1.LeaveGroupRequest) (*varvev1.LeaveGroupResponse, error) {
	return &varvev1.LeaveGroupResponse{}, s.api.Consumers.Leave(ctx, callerOf(ctx), memberRefIn(r))
}

func (s *consumerService) CommitShards(ctx context.Context, r *varvev1.CommitShardsRequest) (*varvev1.CommitShardsResponse, error) {
	var transaction *transactionapi.TransactionProducer
	if r.GetTransaction() != nil {
		transaction = new(transactionProducerIn(r.GetTransaction()))
	}
	shards, err := s.api.Consumers.Commit(ctx, callerOf(ctx), groupapi.MemberCommitRequest{
		Transaction: transaction,
		Group:       r.GetGroup(), Member: r.GetMember(), Stream: streamRefIn(r, r.Incarnation), Rewind: r.GetRewind(), Commits: each(r.GetCommits(), memberCommitIn),
	})
	return &varvev1.CommitShardsResponse{Shards: each(shards, progressOut)}, err
}

func (s *consumerService) GetProgress(ctx context.Context, r *varvev1.GetProgressRequest) (*varvev1.GetProgressResponse, error) {
	shards, err := s.api.Consumers.Progress(ctx, callerOf(ctx), groupapi.ProgressRequest{Group: r.GetGroup(), Stream: streamRefIn(r, r.Incarnation), Shards: r.GetShards()})
	return &varvev1.GetProgressResponse{Shards: each(shards, progressOut)}, err
}

func (s *consumerService) DescribeGroup(ctx context.Context, r *varvev1.DescribeGroupRequest) (*varvev1.DescribeGroupResponse, error) {
	g, err := s.api.Consumers.Describe(ctx, callerOf(ctx), groupapi.GroupRef{Group: r.GetGroup(), Streams: r.GetStreams()})
	return &varvev1.DescribeGroupResponse{Group: consumerGroupOut(g)}, err
}

func (s *consumerService) ListGroups(ctx context.Context, r *varvev1.ListGroupsRequest) (*varvev1.ListGroupsResponse, error) {
	groups, next, err := s.api.Consumers.List(ctx, callerOf(ctx), groupapi.ListGroupsRequest{
		Namespace: r.GetNamespace(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize(), Partition: r.Partition,
	})
	return &varvev1.ListGroupsResponse{Groups: each(groups, consumerGroupOut), NextPageToken: next}, err
}

func (s *consumerService) DeleteGroup(ctx context.Context, r *varvev1.DeleteGroupRequest) (*varvev1.DeleteGroupResponse, error) {
	positions, err := s.api.Consumers.Delete(ctx, callerOf(ctx), groupapi.GroupRef{Group: r.GetGroup(), Streams: r.GetStreams()})
	return &varvev1.DeleteGroupResponse{Positions: uint32(positions)}, err
}

func (s *consumerService) StampCommits(ctx context.Context, r *varvev1.StampCommitsRequest) (*varvev1.StampCommitsResponse, error) {
	stamps, err := s.api.Consumers.StampCommits(ctx, callerOf(ctx), groupapi.StampRequest{
		Group: r.GetGroup(), Member: r.GetMember(), Stream: r.GetStream(), Incarnation: meta.Incarnation(r.GetIncarnation()), Grants: each(r.GetGrants(), grantIn),
	})
	return &varvev1.StampCommitsResponse{Stamps: each(stamps, func(s groupapi.Stamp) *varvev1.CommitStamp {
		return &varvev1.CommitStamp{Lineage: s.Lineage, Generation: s.Generation}
	})}, err
}
