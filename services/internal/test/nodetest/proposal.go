package nodetest

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta/catalog"
)

// Proposals returns the number of calls so far that etcd would have to replicate: transactions,
// including refused ones, and the grants and revocations of leases.
func (kv *KV) Proposals() int64 { return kv.proposals.Load() }

// Commit implements [catalog.KV], and counts a proposal.
func (kv *KV) Commit(ctx context.Context, t catalog.Transaction) (catalog.Result, error) {
	kv.proposals.Add(1)
	return kv.Store.Commit(ctx, t)
}

// Lease implements [catalog.KV], and counts a proposal.
func (kv *KV) Lease(ctx context.Context, ttl time.Duration) (catalog.LeaseID, error) {
	kv.proposals.Add(1)
	return kv.Store.Lease(ctx, ttl)
}

// Revoke implements [catalog.KV], and counts a proposal.
func (kv *KV) Revoke(ctx context.Context, id catalog.LeaseID) error {
	kv.proposals.Add(1)
	return kv.Store.Revoke(ctx, id)
}
