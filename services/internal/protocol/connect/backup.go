package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

type backupService struct{ *Server }

func (s *backupService) DescribeBucket(ctx context.Context, _ *varvev1.DescribeBucketRequest) (*varvev1.DescribeBucketResponse, error) {
	b, err := s.api.Backup.DescribeBucket(ctx, callerOf(ctx))
	return &varvev1.DescribeBucketResponse{Url: b.URL, Cluster: b.Cluster, Damage: each(b.Damage, damageOut), More: b.More}, err
}

func damageOut(d adminapi.Damage) *varvev1.Damage {
	if d.Object != "" {
		return &varvev1.Damage{Subject: &varvev1.Damage_Object{Object: d.Object}, Description: d.Why}
	}
	return &varvev1.Damage{Subject: &varvev1.Damage_Shard{Shard: shardNameOut(d.Shard)}, Description: d.Why}
}

func (s *backupService) RepairDamage(ctx context.Context, r *varvev1.RepairDamageRequest) (*varvev1.RepairDamageResponse, error) {
	request := adminapi.RepairDamageRequest{Object: r.GetDamage().GetObject(), Apply: r.GetApply()}
	shard := r.GetDamage().GetShard()
	if shard != nil {
		request.Shard = &adminapi.ShardName{Stream: shard.GetStream(), Incarnation: meta.Incarnation(shard.GetIncarnation()), Shard: shard.GetShard()}
	}
	done, err := s.api.Backup.RepairDamage(ctx, callerOf(ctx), request)
	if shard == nil {
		return &varvev1.RepairDamageResponse{}, err
	}
	return &varvev1.RepairDamageResponse{Shard: repairOut(shard.GetShard(), done)}, err
}

func (f *forwarder) RepairDamage(ctx context.Context, r adminapi.RepairDamageRequest) (adminapi.Repair, error) {
	shard := &varvev1.ShardName{Stream: r.Shard.Stream, Incarnation: uint64(r.Shard.Incarnation), Shard: r.Shard.Shard}
	m := &varvev1.RepairDamageRequest{Damage: &varvev1.Damage{Subject: &varvev1.Damage_Shard{Shard: shard}}, Apply: r.Apply}
	out, err := f.backups.RepairDamage(via(ctx, f), m)
	return repairIn(out.GetShard()), leaderErrorIn(err)
}

func (s *backupService) ConfirmSettings(ctx context.Context, _ *varvev1.ConfirmSettingsRequest) (*varvev1.ConfirmSettingsResponse, error) {
	return &varvev1.ConfirmSettingsResponse{}, s.api.Backup.ConfirmSettings(ctx, callerOf(ctx))
}

func (s *backupService) ListLeftOut(ctx context.Context, r *varvev1.ListLeftOutRequest) (*varvev1.ListLeftOutResponse, error) {
	streams, next, err := s.api.Backup.LeftOut(ctx, callerOf(ctx), r.GetPageToken())
	return &varvev1.ListLeftOutResponse{NextPageToken: next, Streams: each(streams, func(l adminapi.LeftOut) *varvev1.LeftOutStream {
		return &varvev1.LeftOutStream{
			Name: l.Name.String(), Incarnation: uint64(l.Incarnation), Discarded: l.Discarded, CreateTime: timeOut(meta.Micros(l.Incarnation)),
		}
	})}, err
}

func (s *backupService) AdoptLeftOut(ctx context.Context, r *varvev1.AdoptLeftOutRequest) (*varvev1.AdoptLeftOutResponse, error) {
	n, losses, err := s.api.Backup.Adopt(ctx, callerOf(ctx), r.GetNames(), r.GetAcceptLoss())
	return &varvev1.AdoptLeftOutResponse{Streams: uint64(n), Losses: losses}, err
}

func (s *backupService) PurgeLeftOut(ctx context.Context, r *varvev1.PurgeLeftOutRequest) (*varvev1.PurgeLeftOutResponse, error) {
	n, err := s.api.Backup.Purge(ctx, callerOf(ctx), r.GetNames())
	return &varvev1.PurgeLeftOutResponse{Streams: uint64(n)}, err
}
