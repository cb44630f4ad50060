package sdk

import (
	"context"
	"iter"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// Quota holds the limits of a namespace. In a result, a nil limit means none.
	Quota = varvev1.Quota
	// NamespaceQuota is a namespace and its quota.
	NamespaceQuota = varvev1.NamespaceQuota
	// QuotaStatus is a quota with the namespace's use of the cluster and of each broker.
	QuotaStatus = varvev1.GetQuotaResponse
)

// SetQuota changes the limits of a namespace and returns all of them. A nil limit stays as it is,
// and 0 removes a limit. The caller needs the right to operate the cluster.
func (c *Client) SetQuota(ctx context.Context, namespace string, limits *Quota) (*NamespaceQuota, error) {
	r, err := call(ctx, c, "set the quota of "+namespace, always, &varvev1.SetQuotaRequest{Namespace: namespace, Quota: limits},
		func(e *endpoint, ctx context.Context, r *varvev1.SetQuotaRequest) (*varvev1.SetQuotaResponse, error) {
			return e.quotas.SetQuota(ctx, r)
		})
	return r.GetQuota(), err
}

// GetQuota returns the quota of a namespace, its use, and how often it was throttled.
func (c *Client) GetQuota(ctx context.Context, namespace string) (*QuotaStatus, error) {
	return call(ctx, c, "get the quota of "+namespace, readOnly, &varvev1.GetQuotaRequest{Namespace: namespace},
		func(e *endpoint, ctx context.Context, r *varvev1.GetQuotaRequest) (*QuotaStatus, error) {
			return e.quotas.GetQuota(ctx, r)
		})
}

// Quotas yields the namespaces that have a quota, by name. After an error it ends.
func (c *Client) Quotas(ctx context.Context) iter.Seq2[*NamespaceQuota, error] {
	return pages(func(token string) ([]*NamespaceQuota, string, error) {
		r, err := call(ctx, c, "list quotas", readOnly, &varvev1.ListQuotasRequest{PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListQuotasRequest) (*varvev1.ListQuotasResponse, error) {
				return e.quotas.ListQuotas(ctx, r)
			})
		return r.GetQuotas(), r.GetNextPageToken(), err
	})
}
