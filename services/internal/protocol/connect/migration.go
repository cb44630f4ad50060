package connect

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/migrateapi"
)

// maxCopyMessage bounds a request that [carriesLargeBatches]. It fits the largest batch of a Kafka client in base64.
const maxCopyMessage = 24 << 20

// migrationService serves MigrationService.
type migrationService struct{ *Server }

// copyRequest is a request that names a copy.
type copyRequest interface {
	GetStream() string
	GetIncarnation() uint64
}

func copyRef(r copyRequest) api.StreamRef {
	ref := api.StreamRef{Name: r.GetStream()}
	if r.GetIncarnation() != 0 {
		ref.Incarnation = new(meta.Incarnation(r.GetIncarnation()))
	}
	return ref
}

func (s *migrationService) BeginCopy(ctx context.Context, r *varvev1.BeginCopyRequest) (*varvev1.BeginCopyResponse, error) {
	configs := make(map[string]string, len(r.GetConfigs()))
	for _, config := range r.GetConfigs() {
		configs[config.GetName()] = config.GetValue()
	}
	c, err := s.api.Copies.Begin(ctx, callerOf(ctx), migrateapi.BeginRequest{
		Stream: r.GetStream(), Source: r.GetSource(), TopicID: r.GetTopicId(), Shards: r.GetShards(), Configs: configs,
		Restart: meta.Incarnation(r.GetRestartIncarnation()), DryRun: r.GetDryRun(), MustExist: r.GetMustExist(),
		UnlessDeleted: r.GetUnlessDeleted(),
	})
	return &varvev1.BeginCopyResponse{Copy: copyOut(c)}, err
}

func (s *migrationService) AppendCopy(ctx context.Context, r *varvev1.AppendCopyRequest) (*varvev1.AppendCopyResponse, error) {
	chunk := migrateapi.Chunk{
		First: meta.Offset(r.GetFirstOffset()), Next: meta.Offset(r.GetNextOffset()), Start: meta.Offset(r.GetStartOffset()),
		Batches: r.GetBatches(), SourceEpoch: r.GetSourceEpoch(),
	}
	if complete := r.GetCompleteTime(); complete != nil {
		if err := complete.CheckValid(); err != nil {
			return nil, meta.Invalidf("complete_time: %v", err)
		}
		chunk.Complete = meta.MicrosOf(complete.AsTime())
	}
	a, err := s.api.Copies.Append(ctx, callerOf(ctx), api.ShardRef{Stream: copyRef(r), Shard: r.GetShard()}, chunk)
	if a.Ended {
		return &varvev1.AppendCopyResponse{Ended: true}, err
	}
	return &varvev1.AppendCopyResponse{Shard: shardCopyOut(a.Progress), Stored: a.Stored}, err
}

func (s *migrationService) StopCopy(ctx context.Context, r *varvev1.StopCopyRequest) (*varvev1.StopCopyResponse, error) {
	c, err := s.api.Copies.Stop(ctx, callerOf(ctx), copyRef(r), r.GetReason())
	return &varvev1.StopCopyResponse{Copy: copyOut(c)}, err
}

func (s *migrationService) PromoteCopy(ctx context.Context, r *varvev1.PromoteCopyRequest) (*varvev1.PromoteCopyResponse, error) {
	request := migrateapi.PromoteRequest{Stream: copyRef(r), Ends: each(r.GetShards(), partitionEndIn), DryRun: r.GetDryRun()}
	c, err := s.api.Copies.Promote(ctx, callerOf(ctx), request)
	return &varvev1.PromoteCopyResponse{Copy: copyOut(c)}, err
}

func (s *migrationService) DescribeCopies(ctx context.Context, r *varvev1.DescribeCopiesRequest) (*varvev1.DescribeCopiesResponse, error) {
	request := migrateapi.DescribeRequest{Namespace: r.GetNamespace(), Names: r.GetNames(), PageToken: r.GetPageToken()}
	copies, next, err := s.api.Copies.Describe(ctx, callerOf(ctx), request)
	return &varvev1.DescribeCopiesResponse{Copies: each(copies, copyOut), NextPageToken: next}, err
}

func partitionEndIn(end *varvev1.PartitionEnd) migrateapi.End {
	return migrateapi.End{
		Start: meta.Offset(end.GetStartOffset()), Next: meta.Offset(end.GetNextOffset()),
		Positions: each(end.GetPositions(), func(p *varvev1.CopiedPosition) migrateapi.Position {
			return migrateapi.Position{Group: p.GetGroup(), Offset: meta.Offset(p.GetOffset()), Metadata: p.GetMetadata()}
		}),
	}
}

func copyOut(c migrateapi.Copy) *varvev1.TopicCopy {
	m := c.Stream.Config.Migration
	out := &varvev1.TopicCopy{
		Stream: c.Stream.Name.String(), Incarnation: uint64(c.Stream.Incarnation), Source: m.Source, TopicId: m.TopicID, StopReason: m.Stopped,
		Shards: each(c.Progress(), shardCopyOut),
	}
	if e := m.Earlier; e.Until != 0 {
		out.EarlierDeleteRetention = durationpb.New(e.DeleteRetention)
		out.DeleteRetentionRaiseTime = timestamppb.New(time.UnixMicro(int64(e.Until)))
	}
	if len(c.Shards) > 0 {
		out.State = copyStateOut(c.State())
	}
	return out
}

func copyStateOut(state migrateapi.State) varvev1.CopyState {
	switch state {
	case migrateapi.Copying:
		return varvev1.CopyState_COPY_STATE_COPYING
	case migrateapi.Stopped:
		return varvev1.CopyState_COPY_STATE_STOPPED
	case migrateapi.Promoting:
		return varvev1.CopyState_COPY_STATE_PROMOTING
	case migrateapi.Promoted:
		return varvev1.CopyState_COPY_STATE_PROMOTED
	}
	return varvev1.CopyState_COPY_STATE_UNSPECIFIED
}

func shardCopyOut(p migrateapi.Progress) *varvev1.CopyProgress {
	out := &varvev1.CopyProgress{NextOffset: uint64(p.Next), Records: p.Records, Bytes: p.Bytes, Overtaken: p.Overtaken, SourceEpoch: p.SourceEpoch}
	if p.Complete != 0 {
		out.CompleteTime = timeOut(p.Complete)
	}
	return out
}
