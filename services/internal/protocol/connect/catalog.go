package connect

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

// catalogService serves CatalogService.
type catalogService struct{ *Server }

func (s *catalogService) CreateNamespace(ctx context.Context, r *varvev1.CreateNamespaceRequest) (*varvev1.CreateNamespaceResponse, error) {
	settings, err := namespaceSettingsIn(r.GetSettings())
	if err != nil {
		return nil, err
	}
	ns, err := s.api.Namespaces.Create(ctx, callerOf(ctx), streamapi.CreateNamespaceRequest{Name: r.GetNamespace(), Settings: settings, RequestID: r.GetRequestId()})
	return &varvev1.CreateNamespaceResponse{Namespace: namespaceOut(ns)}, err
}

func (s *catalogService) GetNamespace(ctx context.Context, r *varvev1.GetNamespaceRequest) (*varvev1.GetNamespaceResponse, error) {
	ns, err := s.api.Namespaces.Get(ctx, callerOf(ctx), r.GetNamespace())
	return &varvev1.GetNamespaceResponse{Namespace: namespaceOut(ns)}, err
}

func (s *catalogService) ListNamespaces(ctx context.Context, r *varvev1.ListNamespacesRequest) (*varvev1.ListNamespacesResponse, error) {
	list, next, err := s.api.Namespaces.List(ctx, callerOf(ctx), api.ListRequest{Prefix: r.GetPrefix(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize()})
	return &varvev1.ListNamespacesResponse{Namespaces: each(list, namespaceOut), NextPageToken: next}, err
}

func (s *catalogService) UpdateNamespace(ctx context.Context, r *varvev1.UpdateNamespaceRequest) (*varvev1.UpdateNamespaceResponse, error) {
	settings, err := namespaceSettingsIn(r.GetSettings())
	if err != nil {
		return nil, err
	}
	var unsaved bool
	ns, err := s.api.Namespaces.Update(ctx, callerOf(ctx), streamapi.UpdateNamespaceRequest{Name: r.GetNamespace(), Settings: settings, Revision: r.Revision, Unsaved: &unsaved, Confirm: r.GetConfirm()})
	out := namespaceOut(ns)
	out.Unsaved = unsaved
	return &varvev1.UpdateNamespaceResponse{Namespace: out}, err
}

func (s *catalogService) DeleteNamespace(ctx context.Context, r *varvev1.DeleteNamespaceRequest) (*varvev1.DeleteNamespaceResponse, error) {
	return &varvev1.DeleteNamespaceResponse{}, s.api.Namespaces.Delete(ctx, callerOf(ctx), r.GetNamespace())
}

func (s *catalogService) CreateStream(ctx context.Context, r *varvev1.CreateStreamRequest) (*varvev1.CreateStreamResponse, error) {
	settings, err := streamSettingsIn(r.GetSettings())
	if err != nil {
		return nil, err
	}
	request := streamapi.CreateStreamRequest{Name: r.GetStream(), Shards: r.GetShards(), Settings: settings, RequestID: r.GetRequestId(), ContentType: r.GetContentType()}
	if request.TTL, request.ExpiresAt, err = expiryIn(r); err != nil {
		return nil, err
	}
	request.NoTTL = r.GetTtl() != nil && request.TTL == 0
	st, err := s.api.Streams.Create(ctx, callerOf(ctx), request)
	return &varvev1.CreateStreamResponse{Stream: streamOut(st)}, err
}

func (s *catalogService) GetStream(ctx context.Context, r *varvev1.GetStreamRequest) (*varvev1.GetStreamResponse, error) {
	st, err := s.api.Streams.Get(ctx, callerOf(ctx), r.GetStream())
	return &varvev1.GetStreamResponse{Stream: streamOut(st)}, err
}

func (s *catalogService) ListStreams(ctx context.Context, r *varvev1.ListStreamsRequest) (*varvev1.ListStreamsResponse, error) {
	page := api.ListRequest{Prefix: r.GetPrefix(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize()}
	list, next, err := s.api.Streams.List(ctx, callerOf(ctx), streamapi.ListStreamsRequest{Namespace: r.GetNamespace(), ListRequest: page})
	return &varvev1.ListStreamsResponse{Streams: each(list, streamOut), NextPageToken: next}, err
}

func (s *catalogService) UpdateStream(ctx context.Context, r *varvev1.UpdateStreamRequest) (*varvev1.UpdateStreamResponse, error) {
	settings, err := streamSettingsIn(r.GetSettings())
	if err != nil {
		return nil, err
	}
	var unsaved bool
	st, err := s.api.Streams.Update(ctx, callerOf(ctx), streamapi.UpdateStreamRequest{Stream: streamRefIn(r, r.Incarnation), Settings: settings, Revision: r.Revision, Unsaved: &unsaved, Confirm: r.GetConfirm()})
	out := streamOut(st)
	out.Unsaved = unsaved
	return &varvev1.UpdateStreamResponse{Stream: out}, err
}

func (s *catalogService) DeleteStream(ctx context.Context, r *varvev1.DeleteStreamRequest) (*varvev1.DeleteStreamResponse, error) {
	d, err := s.api.Streams.Delete(ctx, callerOf(ctx), streamapi.DeleteStreamRequest{Stream: streamRefIn(r, r.Incarnation), Purge: r.GetWhole()})
	return &varvev1.DeleteStreamResponse{
		Incarnation: uint64(d.Incarnation), Safe: d.Safe, OldVersionsKept: d.OldVersionsKept,
		Feeds: d.Feeds, CopiesGoneTime: timeIfSet(d.CopiesGone), DeadLettersPending: d.LettersPending, UndeletedCopies: d.Copies,
	}, err
}

func namespaceSettingsIn(m *varvev1.NamespaceSettings) (*api.NamespaceSettings, error) {
	if m == nil {
		return nil, nil
	}
	ttl, err := durationIn("default_ttl", m.GetDefaultTtl())
	if err != nil {
		return nil, err
	}
	streams, err := streamSettingsIn(m.GetStreams())
	return &api.NamespaceSettings{
		CreateOnAppend: m.CreateOnAppend, CreateOnRead: m.CreateOnRead, DefaultShards: m.DefaultShards, DefaultTTL: ttl, Streams: streams,
		RequireGroupScopes: m.RequireGroupScopes,
	}, err
}

func streamSettingsIn(m *varvev1.StreamSettings) (out *api.StreamSettings, err error) {
	if m == nil {
		return nil, nil
	}
	out = &api.StreamSettings{
		MaxRecordBytes: m.MaxRecordBytes, SegmentBytes: m.SegmentBytes, ProducersMax: m.ProducersMax,
		RetentionBytes: m.RetentionBytes, RetentionRecords: m.RetentionRecords, Compact: m.Compact, IndexBytes: m.IndexBytes,
		UnlimitedAge: m.UnlimitedAge, UnlimitedBytes: m.UnlimitedBytes, MaxBatchBytes: m.MaxBatchBytes, Table: m.Table,
		AckArchive: m.AckArchive,
	}
	if out.CompactionLag, err = durationIn("compaction_lag", m.GetCompactionLag()); err != nil {
		return nil, err
	}
	if out.MaxCompactionLag, err = durationIn("max_compaction_lag", m.GetMaxCompactionLag()); err != nil {
		return nil, err
	}
	if out.DeleteRetention, err = durationIn("delete_retention", m.GetDeleteRetention()); err != nil {
		return nil, err
	}
	if out.SegmentAge, err = durationIn("segment_age", m.GetSegmentAge()); err != nil {
		return nil, err
	}
	out.RetentionAge, err = durationIn("retention_age", m.GetRetentionAge())
	return out, err
}

func namespaceOut(r streamapi.Namespace) *varvev1.Namespace {
	out := &varvev1.Namespace{
		Name: r.Name, CreateTime: timeOut(r.Created), Revision: uint64(r.Revision),
		Settings: &varvev1.NamespaceSettings{
			CreateOnAppend: proto.Bool(r.Config.CreateOnAppend), CreateOnRead: proto.Bool(r.Config.CreateOnRead),
			DefaultShards: proto.Uint32(r.Config.Shards), DefaultTtl: ttlOut(r.Config.DefaultTTL), Streams: settingsOut(r.Config.Defaults),
		},
	}
	if r.Config.RequireGroupScopes { // Otherwise the answer is that of earlier releases, and a rollback does not change it.
		out.Settings.RequireGroupScopes = proto.Bool(true)
	}
	return out
}

func streamOut(s api.Stream) *varvev1.Stream {
	out := &varvev1.Stream{
		Name: s.Name.String(), Incarnation: uint64(s.Incarnation), Shards: s.Shards,
		Settings: settingsOut(s.Config), Effective: settingsOut(s.Effective),
		CreateTime: timeOut(s.Created), Revision: uint64(s.Revision), ContentType: s.Config.ContentType, Closed: s.Config.Closed, Feed: feedOut(&s.Config),
	}
	out.Ttl, out.ExpireTime = expiryOut(s)
	out.Copying = s.Config.Migration.Copying()
	out.Grown = len(s.Config.Growths) > 0
	return out
}

// settingsOut omits the settings that are not set.
func settingsOut(c api.StreamConfig) *varvev1.StreamSettings {
	out := &varvev1.StreamSettings{}
	if c.MaxRecordBytes != 0 {
		out.MaxRecordBytes = proto.Uint64(uint64(c.MaxRecordBytes))
	}
	if c.SegmentBytes != 0 {
		out.SegmentBytes = proto.Uint64(uint64(c.SegmentBytes))
	}
	if c.SegmentAge != 0 {
		out.SegmentAge = durationpb.New(c.SegmentAge)
	}
	if c.ProducersMax != 0 {
		out.ProducersMax = proto.Uint64(uint64(c.ProducersMax))
	}
	if c.RetentionAge != 0 {
		out.RetentionAge = durationpb.New(c.RetentionAge)
	}
	if c.RetentionBytes != 0 {
		out.RetentionBytes = proto.Uint64(uint64(c.RetentionBytes))
	}
	if c.RetentionRecords != 0 {
		out.RetentionRecords = proto.Uint64(uint64(c.RetentionRecords))
	}
	if c.UnlimitedAge {
		out.UnlimitedAge = proto.Bool(true)
	}
	if c.UnlimitedBytes {
		out.UnlimitedBytes = proto.Bool(true)
	}
	if c.Compact {
		out.Compact = proto.Bool(true)
	}
	if c.AckArchive {
		out.AckArchive = proto.Bool(true)
	}
	if c.Table {
		out.Table = proto.Bool(true)
	}
	if c.MaxBatchBytes != 0 {
		out.MaxBatchBytes = proto.Uint64(uint64(c.MaxBatchBytes))
	}
	if c.CompactionLag != 0 {
		out.CompactionLag = durationpb.New(c.CompactionLag)
	}
	if limit := c.MaxCompactionLag(); limit != 0 {
		out.MaxCompactionLag = durationpb.New(limit)
	}
	if c.DeleteRetention != 0 {
		out.DeleteRetention = durationpb.New(c.DeleteRetention)
	}
	if c.IndexBytes != 0 {
		out.IndexBytes = proto.Uint64(uint64(c.IndexBytes))
	}
	return out
}
