package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// These keys exist only in catalogs whose first broker knew them. The first release ignores them.
const (
	keyClaimant = "bucket/claimant" // the one broker that may write the cluster's first claim
	keyClaimed  = "bucket/claimed"  // the URL at which the claim was first seen
)

// BucketClaim records who may write the cluster's claim into the bucket, and whether that has been done.
type BucketClaim struct{ c *Catalog }

// BucketState is what the catalog knows about the cluster's claim on its bucket.
type BucketState struct {
	// Claimed says that the claim has been written. A bucket without it is the wrong one.
	Claimed bool
	// Location is the URL at which the claim was first seen, if that is known.
	Location string
	// Registrations counts the registrations of brokers so far.
	Registrations uint64
}

// State reads whether the cluster has claimed its bucket. A cluster in which a broker
// has registered, or which has a namespace, has claimed it.
func (x BucketClaim) State(ctx context.Context) (state BucketState, err error) {
	if state.Registrations, _, _, err = x.c.counter(ctx, keyRegistrations); err != nil {
		return state, err
	}
	kv, found, _, err := x.c.kv.Get(ctx, keyClaimed)
	if err != nil {
		return state, err
	}
	state.Location, state.Claimed = string(kv.Value), found || state.Registrations > 0
	if !state.Claimed {
		var page kvstore.Page
		page, err = x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirNamespaces, Limit: 1})
		state.Claimed = len(page.Items) > 0
	}
	return state, err
}

// Reserve returns the broker that may write the cluster's first claim: the first one
// that asked. If every broker wrote it, brokers that were given different buckets would each
// find the claim in their own.
func (x BucketClaim) Reserve(ctx context.Context, asking meta.BrokerID) (meta.BrokerID, error) {
	claimant, err := x.c.putOnce(ctx, keyClaimant, string(asking))
	return meta.BrokerID(claimant), err
}

// Release ends a broker's reservation. The broker must be sure that it wrote no claim.
func (x BucketClaim) Release(ctx context.Context, claimant meta.BrokerID) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{
		If:   []kvstore.Compare{{Kind: kvstore.CompareValue, Key: keyClaimant, Value: []byte(claimant)}},
		Then: []kvstore.Op{{Key: keyClaimant, Delete: true}},
	})
	return err
}

// NoteWritten records that the cluster's claim is in the bucket at the given URL.
func (x BucketClaim) NoteWritten(ctx context.Context, location string) error {
	_, err := x.c.putOnce(ctx, keyClaimed, location)
	return err
}
