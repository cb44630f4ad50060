package connect

import (
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

func memberRefIn(r interface {
	GetGroup() string
	GetStreams() []string
	GetMember() string
}) groupapi.MemberRef {
	return groupapi.MemberRef{GroupRef: groupapi.GroupRef{Group: r.GetGroup(), Streams: r.GetStreams()}, Member: r.GetMember()}
}

func incarnationsIn(list []uint64) []meta.Incarnation {
	return each(list, func(n uint64) meta.Incarnation { return meta.Incarnation(n) })
}

func incarnationsOut(list []meta.Incarnation) []uint64 {
	return each(list, func(n meta.Incarnation) uint64 { return uint64(n) })
}

func grantIn(m *varvev1.ShardGrant) groupapi.Grant {
	return groupapi.Grant{Stream: m.GetStream(), Shard: m.GetShard(), Generation: m.GetGeneration()}
}

func grantOut(g groupapi.Grant) *varvev1.ShardGrant {
	return &varvev1.ShardGrant{Stream: g.Stream, Shard: g.Shard, Generation: g.Generation}
}

func finishedIn(m *varvev1.FinishedOffset) groupapi.Finished {
	return groupapi.Finished{Grant: grantIn(m.GetGrant()), Offset: meta.Offset(m.GetOffset())}
}

func finishedOut(f groupapi.Finished) *varvev1.FinishedOffset {
	return &varvev1.FinishedOffset{Grant: grantOut(f.Grant), Offset: uint64(f.Offset)}
}

func groupReaderIn(m *varvev1.GroupReader) recordapi.GroupReader {
	return recordapi.GroupReader{Group: m.GetGroup(), Member: m.GetMember()}
}

func groupMemberIn(m *varvev1.GroupMember) groupapi.Member {
	return groupapi.Member{
		ID: m.GetId(), Client: m.GetClient(), Generation: m.GetGeneration(), SessionTimeout: m.GetSessionTimeout().AsDuration(),
		Streams: m.GetStreams(), Incarnations: incarnationsIn(m.GetIncarnations()), Assigned: each(m.GetAssigned(), grantIn), Revoked: each(m.GetRevoked(), grantIn),
		InitialShards: m.GetInitialShards(),
	}
}

func groupMemberOut(m groupapi.Member) *varvev1.GroupMember {
	return &varvev1.GroupMember{
		Id: m.ID, Client: m.Client, Generation: m.Generation, SessionTimeout: durationpb.New(m.SessionTimeout),
		Streams: m.Streams, Incarnations: incarnationsOut(m.Incarnations), Assigned: each(m.Assigned, grantOut), Revoked: each(m.Revoked, grantOut),
		InitialShards: m.InitialShards,
	}
}

func memberCommitIn(m *varvev1.ShardCommit) groupapi.MemberCommit {
	return groupapi.MemberCommit{
		Shard: m.GetShard(), Generation: m.GetGeneration(), Offset: (*meta.Offset)(m.Offset), Lineage: meta.Lineage(m.GetLineage()),
		Metadata: m.GetMetadata(), LeaderEpoch: m.GetLeaderEpoch(),
	}
}

func memberCommitOut(c groupapi.MemberCommit) *varvev1.ShardCommit {
	return &varvev1.ShardCommit{
		Shard: c.Shard, Generation: c.Generation, Offset: (*uint64)(c.Offset), Lineage: uint64(c.Lineage), Metadata: c.Metadata, LeaderEpoch: c.LeaderEpoch,
	}
}

func progressIn(m *varvev1.ShardProgress) groupapi.Progress {
	return groupapi.Progress{
		Stream: m.GetStream(), Incarnation: meta.Incarnation(m.GetIncarnation()), Shard: m.GetShard(), Lineage: meta.Lineage(m.GetLineage()),
		Offset: (*meta.Offset)(m.Offset), CommitTime: timeIn(m.GetCommitTime()), Start: meta.Offset(m.GetStartOffset()), Tail: meta.Offset(m.GetTail()),
		Lag: m.GetLag(), Metadata: m.GetMetadata(), LeaderEpoch: m.GetLeaderEpoch(), Queue: m.GetQueue(), Unknown: m.GetError(),
		Unstable: meta.Offset(m.GetUnstableAtTail()), Finished: (*meta.Offset)(m.FinishedOffset),
	}
}

func progressOut(p groupapi.Progress) *varvev1.ShardProgress {
	m := &varvev1.ShardProgress{
		Stream: p.Stream, Incarnation: uint64(p.Incarnation), Shard: p.Shard, Lineage: uint64(p.Lineage),
		Offset: (*uint64)(p.Offset), StartOffset: uint64(p.Start), Tail: uint64(p.Tail), UnstableAtTail: uint64(p.Unstable),
		Lag: p.Lag, Metadata: p.Metadata, LeaderEpoch: p.LeaderEpoch, Queue: p.Queue, Error: p.Unknown, FinishedOffset: (*uint64)(p.Finished),
	}
	if p.Offset != nil {
		m.CommitTime = timeOut(p.CommitTime)
	}
	return m
}

func consumerGroupIn(m *varvev1.ConsumerGroup) groupapi.ConsumerGroup {
	return groupapi.ConsumerGroup{
		Name: m.GetName(), Generation: m.GetGeneration(), Streams: m.GetStreams(), Members: each(m.GetMembers(), groupMemberIn), Shards: each(m.GetShards(), progressIn),
	}
}

func consumerGroupOut(g groupapi.ConsumerGroup) *varvev1.ConsumerGroup {
	return &varvev1.ConsumerGroup{
		Name: g.Name, Generation: g.Generation, Streams: g.Streams, Members: each(g.Members, groupMemberOut), Shards: each(g.Shards, progressOut),
	}
}
