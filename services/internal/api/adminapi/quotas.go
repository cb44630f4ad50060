package adminapi

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Quotas holds the operations that set and show quotas. None of them is throttled.
type Quotas struct{ *state }

type (
	// Quota holds the limits of a namespace.
	Quota = catalog.Quota
	// NamespaceQuota is a namespace and its quota.
	NamespaceQuota = catalog.QuotaRow
)

// QuotaPeers is the part of [Peers] that [Quotas] uses.
type QuotaPeers interface {
	// QuotaUsage calls [Quotas.Get] on another broker, for that broker alone.
	QuotaUsage(ctx context.Context, hop api.Hop, namespace string) (BrokerUsage, error)
}

// Limits returns the quota of a namespace without measuring its use.
func (s Quotas) Limits(ctx context.Context, by api.Caller, namespace string) (Quota, error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return Quota{}, err
	}
	return s.catalog.Quotas().Get(ctx, namespace)
}

// SetQuotaRequest changes the quota of a namespace.
type SetQuotaRequest struct {
	Namespace string
	Limits    [quota.NumResources]*uint64 // Nil keeps a limit, and 0 removes it.
}

// Set changes a quota. A tenant must not raise its own, so Set needs the right to operate the cluster.
func (s Quotas) Set(ctx context.Context, by api.Caller, r SetQuotaRequest) (Quota, error) {
	if meta.ValidateNamespace(r.Namespace) == nil {
		access.Changes(ctx, r.Namespace)
	}
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return Quota{}, err
	}
	q, err := s.catalog.Quotas().Update(ctx, r.Namespace, func(q *Quota) {
		before := *q
		for i, limit := range r.Limits {
			if limit != nil {
				*quota.Resource(i).Of(q) = *limit
			}
		}
		access.NoteSettings(ctx, before, *q)
	})
	if err == nil {
		_, _ = s.core.Quotas.Reload(ctx) // If this fails, the quota applies here when it does on other brokers.
	}
	s.core.Save(ctx, &err, nil)
	return q, err
}

// List returns one page of quotas and the token of the next page, which is empty at the end.
func (s Quotas) List(ctx context.Context, by api.Caller, pageSize uint32, pageToken string) ([]NamespaceQuota, string, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, "", err
	}
	size, err := api.ListRequest{PageSize: pageSize, PageToken: pageToken}.Validate()
	if err != nil {
		return nil, "", err
	}
	rows, _, err := s.catalog.Quotas().List(ctx)
	if rows = slices.DeleteFunc(rows, func(row NamespaceQuota) bool { return row.Namespace <= pageToken }); len(rows) > size {
		return rows[:size], rows[size-1].Namespace, err
	}
	return rows, "", err
}

// BrokerUsage is what a namespace uses of one broker.
type BrokerUsage struct {
	Broker    meta.BrokerID
	Unknown   string // Why the broker did not report; empty if it did.
	Resources [quota.NumResources]quota.Usage
	Shared    []SharedUsage
}

// SharedUsage is what a namespace holds of a limit that all namespaces of a broker share.
type SharedUsage struct {
	Resource string
	share.Usage
}

func (s Quotas) sharedUsage(namespace string) []SharedUsage {
	s.stateScan.Lock()
	defer s.stateScan.Unlock()
	keys, requests := s.opts.Tables.Memory(namespace)
	return []SharedUsage{
		{"log_state", s.broker.Archiver().StateUsage(namespace)},
		{"group_memory", s.opts.Groups.Memory(namespace)},
		{"queue_memory", s.opts.Queues.Memory(namespace)},
		{"table_memory", keys},
		{"request_id_memory", requests},
	}
}

// QuotaStatus is a quota and its use.
type QuotaStatus struct {
	Quota                Quota
	Streams, StoredBytes uint64
	Unmeasured           uint64 // The number of shards that are missing from StoredBytes.
	Rows                 catalog.Usage
	Brokers              []BrokerUsage
}

// Get returns the quota of a namespace and its use. With local, it returns only this broker's usage.
func (s Quotas) Get(ctx context.Context, by api.Caller, namespace string, local bool) (out QuotaStatus, err error) {
	by = by.Unthrottled()
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return out, err
	}
	out.Brokers = []BrokerUsage{{Broker: s.core.Self().Broker, Resources: s.core.Quotas.Tenant(namespace).Usage(), Shared: s.sharedUsage(namespace)}}
	if local {
		return out, nil
	}
	if out.Quota, err = s.catalog.Quotas().Get(ctx, namespace); err == nil && out.Quota == (Quota{}) {
		_, err = s.catalog.Namespace(ctx, namespace)
	}
	if err != nil {
		return out, err
	}
	// No quota slows this call, so the number of measurements at a time is bounded instead.
	select {
	case s.quotaReports <- struct{}{}:
		defer func() { <-s.quotaReports }()
	case <-ctx.Done():
		return out, context.Cause(ctx)
	}
	m, err := s.core.Quotas.Report(ctx, namespace)
	if err != nil {
		return out, err
	}
	out.Rows = m.Rows
	out.Streams = m.Streams
	out.StoredBytes = m.Bytes
	out.Unmeasured = m.Unmeasured
	out.Brokers = append(out.Brokers, s.askBrokers(ctx, by, namespace)...)
	slices.SortFunc(out.Brokers, func(a, b BrokerUsage) int { return cmp.Compare(a.Broker, b.Broker) })
	return out, nil
}

// askBrokers returns the usage on all other running brokers.
func (s Quotas) askBrokers(ctx context.Context, by api.Caller, namespace string) (out []BrokerUsage) {
	ctx, cancel := context.WithTimeout(ctx, statsPeerWait)
	defer cancel()
	registered, _ := s.broker.Registry().Watch()
	for _, b := range registered {
		if b.ID != s.core.Self().Broker {
			out = append(out, BrokerUsage{Broker: b.ID})
		}
	}
	var calls sync.WaitGroup
	for i := range out {
		calls.Go(func() {
			usage, err := s.opts.Peers.QuotaUsage(ctx, s.core.HopTo(by, out[i].Broker), namespace)
			out[i].Resources, out[i].Shared = usage.Resources, usage.Shared
			if err != nil {
				out[i].Unknown = api.Clip(err.Error())
			}
		})
	}
	calls.Wait()
	return out
}
