package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of FeedPeerService.

func feedShardOut(id meta.ShardID) *peerpb.FeedShard {
	return &peerpb.FeedShard{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Shard: id.Shard}
}

func feedShardIn(m *peerpb.FeedShard) meta.ShardID {
	name, _ := meta.ParseStreamName(m.GetStream()) // The call is authorized first, and then finds no such feed.
	return meta.ShardID{Stream: name, Incarnation: meta.Incarnation(m.GetIncarnation()), Shard: m.GetShard()}
}

func feedPartOut(p feedapi.FeedPart) *peerpb.FeedPart {
	return &peerpb.FeedPart{
		Source: feedShardOut(p.ID), Lineage: uint64(p.Lineage), From: uint64(p.From), Next: uint64(p.Next),
		FeedLineage: uint64(p.FeedLineage), Floor: uint64(p.Floor), Copies: uint32(p.Copies), Removed: p.Removed, Deleted: p.Deleted,
	}
}

func feedPartIn(m *peerpb.FeedPart) feedapi.FeedPart {
	p := feedapi.FeedPart{
		From: meta.Offset(m.GetFrom()), Next: meta.Offset(m.GetNext()), FeedLineage: meta.Lineage(m.GetFeedLineage()), Floor: meta.Offset(m.GetFloor()),
		Copies: int(m.GetCopies()), Removed: m.GetRemoved(), Deleted: m.GetDeleted(),
	}
	p.ID, p.Lineage = feedShardIn(m.GetSource()), meta.Lineage(m.GetLineage())
	return p
}

func (s *feedService) StoreCopies(ctx context.Context, r *peerpb.StoreCopiesRequest) (*peerpb.StoreCopiesResponse, error) {
	m := feedapi.FeedMessage{Feed: feedShardIn(r.GetFeed()), Parts: each(r.GetParts(), feedPartIn), Batch: r.GetBatch(), Archive: r.GetArchive()}
	m.LatestDue = timeIn(r.GetLatestDueTime())
	reply, err := s.api.Feeds.StoreCopies(ctx, callerOf(ctx), m)
	return &peerpb.StoreCopiesResponse{
		Lineage: uint64(reply.Lineage), Start: uint64(reply.Start), Tail: uint64(reply.Tail), MaxRecordBytes: uint32(reply.MaxValue),
		Next: each(reply.Next, func(o meta.Offset) uint64 { return uint64(o) }), Failure: reply.Failure, Indexed: new(uint64(reply.Indexed)),
	}, err
}

// StoreCopies implements feedapi.Forwarder.
func (f *forwarder) StoreCopies(ctx context.Context, m feedapi.FeedMessage) (reply feedapi.FeedReply, _ error) {
	r, err := f.feedPeer.StoreCopies(via(ctx, f), &peerpb.StoreCopiesRequest{
		Feed: feedShardOut(m.Feed), Parts: each(m.Parts, feedPartOut), Batch: m.Batch, Archive: m.Archive, LatestDueTime: timeIfSet(m.LatestDue),
	})
	if err != nil {
		return reply, leaderErrorIn(err)
	} else if len(r.GetNext()) != len(m.Parts) {
		return reply, meta.Errorf(meta.ErrUnknown, "the leader of shard %s answered %d of %d parts", m.Feed, len(r.GetNext()), len(m.Parts))
	}
	reply.Lineage, reply.Start, reply.Tail = meta.Lineage(r.GetLineage()), meta.Offset(r.GetStart()), meta.Offset(r.GetTail())
	reply.MaxValue, reply.Next = int(r.GetMaxRecordBytes()), each(r.GetNext(), func(o uint64) meta.Offset { return meta.Offset(o) })
	reply.Failure = r.GetFailure()
	reply.Indexed = meta.Offset(r.GetIndexed())
	return reply, nil
}

func (s *feedService) GetFeedMissed(ctx context.Context, r *peerpb.GetFeedMissedRequest) (*peerpb.GetFeedMissedResponse, error) {
	report, err := s.api.Feeds.ShardMissed(ctx, callerOf(ctx), feedShardIn(r.GetFeed()))
	return &peerpb.GetFeedMissedResponse{Missed: feedMissedOut(report.Missed)}, err
}

// FeedMissed implements feedapi.Forwarder.
func (f *forwarder) FeedMissed(ctx context.Context, id meta.ShardID) (feedapi.ShardReport, error) {
	r, err := f.feedPeer.GetFeedMissed(via(ctx, f), &peerpb.GetFeedMissedRequest{Feed: feedShardOut(id)})
	if err != nil {
		return feedapi.ShardReport{}, leaderErrorIn(err)
	}
	return feedapi.ShardReport{Missed: feedMissedIn(r.GetMissed())}, nil
}

func (s *feedService) GetFeedLag(ctx context.Context, r *peerpb.GetFeedLagRequest) (*peerpb.GetFeedLagResponse, error) {
	if r.GetAppendTime() {
		latest, err := s.api.Feeds.LatestAppendTime(ctx, callerOf(ctx), feedShardIn(r.GetFeed()).Stream)
		return &peerpb.GetFeedLagResponse{LatestAppendTime: timeIfSet(latest)}, err
	}
	if source := r.GetSource(); source != nil {
		lag, err := s.api.Feeds.SourceLag(ctx, callerOf(ctx), feedShardIn(r.GetFeed()), feedShardIn(source))
		return &peerpb.GetFeedLagResponse{Lag: feedLagOut(lag)}, err
	}
	lag, err := s.api.Feeds.BrokerLag(ctx, callerOf(ctx), feedShardIn(r.GetFeed()), r.GetCheckpoint())
	return &peerpb.GetFeedLagResponse{Lag: feedLagOut(lag)}, err
}

// FeedLag implements feedapi.Forwarder.
func (f *forwarder) FeedLag(ctx context.Context, id meta.ShardID, checkpoint bool) (feedapi.FeedLag, error) {
	r, err := f.feedPeer.GetFeedLag(via(ctx, f), &peerpb.GetFeedLagRequest{Feed: feedShardOut(id), Checkpoint: checkpoint})
	return feedLagIn(r.GetLag()), leaderErrorIn(err)
}

// LatestAppendTime implements feedapi.Forwarder.
func (f *forwarder) LatestAppendTime(ctx context.Context, feed meta.StreamName) (meta.Micros, error) {
	r, err := f.feedPeer.GetFeedLag(via(ctx, f), &peerpb.GetFeedLagRequest{Feed: feedShardOut(meta.ShardID{Stream: feed}), AppendTime: true})
	return timeIn(r.GetLatestAppendTime()), err
}

// SourceLag implements feedapi.Forwarder.
func (f *forwarder) SourceLag(ctx context.Context, feed, source meta.ShardID) (feedapi.FeedLag, error) {
	r, err := f.feedPeer.GetFeedLag(via(ctx, f), &peerpb.GetFeedLagRequest{Feed: feedShardOut(feed), Source: feedShardOut(source)})
	return feedLagIn(r.GetLag()), leaderErrorIn(err)
}
