package connect

import (
	"context"
	"maps"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
)

// This file serves PushService.

func (s *queueService) ConfigurePush(ctx context.Context, r *varvev1.ConfigurePushRequest) (*varvev1.ConfigurePushResponse, error) {
	p := r.GetPush()
	request := queueapi.ConfigurePushRequest{
		QueueRef: queueRefIn(r, r.Incarnation), Settings: queueSettingsIn(r.GetSettings()), Secret: r.GetSecret(), Confirm: r.GetConfirm(),
		Push: queueapi.PushSettings{URL: p.GetUrl(), Concurrency: p.GetConcurrency(), Timeout: p.GetTimeout().AsDuration()},
	}
	if p != nil {
		request.ContentType = p.ContentType
	}
	if r.GetHeaders() != nil { // An empty message has a nil map, and removes the headers.
		request.Headers = map[string]string{}
		maps.Copy(request.Headers, r.GetHeaders().GetValues())
	}
	out, err := s.api.Queues.ConfigurePush(ctx, callerOf(ctx), request)
	return &varvev1.ConfigurePushResponse{Push: pushSettingsOut(out.Push), Settings: queueSettingsOut(out.Settings), Secret: out.Secret, Warnings: out.Warnings}, err
}

func (s *queueService) RotatePushSecret(ctx context.Context, r *varvev1.RotatePushSecretRequest) (*varvev1.RotatePushSecretResponse, error) {
	request := queueapi.RotatePushRequest{QueueRef: queueRefIn(r, r.Incarnation), Secret: r.GetSecret()}
	if r.GetOverlap() != nil {
		request.Overlap = new(r.GetOverlap().AsDuration())
	}
	secret, err := s.api.Queues.RotatePushSecret(ctx, callerOf(ctx), request)
	return &varvev1.RotatePushSecretResponse{Secret: secret}, err
}

func (s *queueService) DescribePush(ctx context.Context, r *varvev1.DescribePushRequest) (*varvev1.DescribePushResponse, error) {
	d, err := s.api.Queues.DescribePush(ctx, callerOf(ctx), queueRefIn(r, r.Incarnation))
	return &varvev1.DescribePushResponse{
		Push: pushSettingsOut(d.PushSettings), PausedByRestore: d.PausedByRestore, OverlapEndTime: timeIfSet(d.OverlapEnd),
		LastError: d.Error, LastErrorTime: timeIfSet(d.Failed), LastSuccessTime: timeIfSet(d.Succeeded), Warnings: d.Warnings,
	}, err
}

func (s *queueService) DeletePush(ctx context.Context, r *varvev1.DeletePushRequest) (*varvev1.DeletePushResponse, error) {
	return &varvev1.DeletePushResponse{}, s.api.Queues.DeletePush(ctx, callerOf(ctx), queueRefIn(r, r.Incarnation))
}

func pushSettingsOut(p queueapi.PushSettings) *varvev1.PushSettings {
	m := &varvev1.PushSettings{Url: p.URL, Concurrency: p.Concurrency, Timeout: durationIfSet(p.Timeout), HeaderNames: p.HeaderNames}
	if p.ContentType != "" {
		m.ContentType = &p.ContentType
	}
	return m
}
