package nodetest

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta/kvstore"
)

// Proposals returns the number of calls so far that etcd would have to replicate: transactions,
// including refused ones, and the grants and revocations of leases.
func (kv *KV) Proposals() int64 { return kv.proposals.Load() }

// Commit implements [kvstore.KV], and counts a proposal.
func (kv *KV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	kv.proposals.Add(1)
	return kv.Store.Commit(ctx, t)
}

// Lease implements [kvstore.KV], and counts a proposal.
func (kv *KV) Lease(ctx context.Context, ttl time.Duration) (kvstore.LeaseID, error) {
	kv.proposals.Add(1)
	return kv.Store.Lease(ctx, ttl)
}

// Revoke implements [kvstore.KV], and counts a proposal.
func (kv *KV) Revoke(ctx context.Context, id kvstore.LeaseID) error {
	kv.proposals.Add(1)
	return kv.Store.Revoke(ctx, id)
}
