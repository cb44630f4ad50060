package connect

import (
	"context"
	"fmt"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// quotaService serves QuotaService.
type quotaService struct{ *Server }

// limitsOf returns the fields of a message in the order of the resources.
func limitsOf(m *varvev1.Quota) [quota.NumResources]**uint64 {
	return [...]**uint64{
		&m.Streams, &m.StoredBytes, &m.Connections, &m.BytesInPerSecond, &m.BytesOutPerSecond, &m.RequestsPerSecond, &m.CreationsPerSecond,
		&m.Shards, &m.Queues, &m.Names,
	}
}

func quotaOut(q adminapi.Quota) *varvev1.Quota {
	out := new(varvev1.Quota)
	for i, field := range limitsOf(out) {
		if limit := quota.Resource(i).Of(&q); *limit != 0 {
			*field = limit
		}
	}
	return out
}

func namespaceQuotaOut(row adminapi.NamespaceQuota) *varvev1.NamespaceQuota {
	return &varvev1.NamespaceQuota{Namespace: row.Namespace, Quota: quotaOut(row.Quota)}
}

func (s *quotaService) SetQuota(ctx context.Context, r *varvev1.SetQuotaRequest) (*varvev1.SetQuotaResponse, error) {
	request := adminapi.SetQuotaRequest{Namespace: r.GetNamespace()}
	if r.GetQuota() != nil {
		for i, field := range limitsOf(r.GetQuota()) {
			request.Limits[i] = *field
		}
	}
	q, err := s.api.Quotas.Set(ctx, callerOf(ctx), request)
	return &varvev1.SetQuotaResponse{Quota: namespaceQuotaOut(adminapi.NamespaceQuota{Namespace: request.Namespace, Quota: q})}, err
}

func (s *quotaService) ListQuotas(ctx context.Context, r *varvev1.ListQuotasRequest) (*varvev1.ListQuotasResponse, error) {
	rows, next, err := s.api.Quotas.List(ctx, callerOf(ctx), r.GetPageSize(), r.GetPageToken())
	return &varvev1.ListQuotasResponse{Quotas: each(rows, namespaceQuotaOut), NextPageToken: next}, err
}

func (s *quotaService) GetQuota(ctx context.Context, r *varvev1.GetQuotaRequest) (*varvev1.GetQuotaResponse, error) {
	status, err := s.api.Quotas.Get(ctx, callerOf(ctx), r.GetNamespace(), r.GetLocal())
	return &varvev1.GetQuotaResponse{
		Namespace: r.GetNamespace(), Quota: quotaOut(status.Quota), Streams: status.Streams, StoredBytes: status.StoredBytes,
		UnmeasuredShards: status.Unmeasured, Brokers: each(status.Brokers, brokerUsageOut),
		Shards: status.Rows.Shards, Queues: status.Rows.Queues, Names: status.Rows.Names, CatalogBytes: status.Rows.Bytes,
	}, err
}

func brokerUsageOut(b adminapi.BrokerUsage) *varvev1.BrokerUsage {
	out := &varvev1.BrokerUsage{Broker: string(b.Broker), UnknownReason: b.Unknown}
	if b.Unknown != "" {
		return out
	}
	for i, u := range b.Resources {
		out.Resources = append(out.Resources, &varvev1.ResourceUsage{
			Resource: quota.Resource(i).String(), Current: u.Current, Total: u.Total, Delayed: u.Delayed, Refused: u.Refused,
		})
	}
	out.Shared = each(b.Shared, sharedUsageOut)
	return out
}

func sharedUsageOut(u adminapi.SharedUsage) *varvev1.SharedUsage {
	out := &varvev1.SharedUsage{Resource: u.Resource, Bytes: uint64(u.Bytes)}
	if u.Limited {
		out.Limit = new(uint64(u.Limit))
	}
	return out
}

func sharedUsageIn(m *varvev1.SharedUsage) (u adminapi.SharedUsage) {
	u.Resource, u.Bytes, u.Limit, u.Limited = m.GetResource(), int64(m.GetBytes()), int64(m.GetLimit()), m.Limit != nil
	return u
}

// QuotaUsage implements adminapi.QuotaPeers.
func (p *Peers) QuotaUsage(ctx context.Context, hop api.Hop, namespace string) (adminapi.BrokerUsage, error) {
	out := adminapi.BrokerUsage{Broker: hop.Broker}
	r, err := p.quotas.GetQuota(via(ctx, p.forwarder(peer.Call, hop)), &varvev1.GetQuotaRequest{Namespace: namespace, Local: true})
	if err != nil {
		return out, fmt.Errorf("calling %s: %w", hop.Address, err)
	}
	for _, b := range r.GetBrokers() {
		out.Shared = each(b.GetShared(), sharedUsageIn)
		for i, u := range b.GetResources()[:min(len(b.GetResources()), len(out.Resources))] {
			out.Resources[i] = quota.Usage{Current: u.GetCurrent(), Total: u.GetTotal(), Delayed: u.GetDelayed(), Refused: u.GetRefused()}
		}
	}
	return out, nil
}
