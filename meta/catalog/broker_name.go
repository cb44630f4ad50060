package catalog

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
)

// ErrNameInUse says that a running broker with another data directory is registered under the name.
var ErrNameInUse = errors.New("broker name in use")

// AwaitName waits until no data directory but own is registered under a broker's name; own is
// zero for an empty directory. The registration of a broker that has crashed ends with its
// lease of ttl, which a change of the store's leader starts again. One that outlives two and a
// half leases is being renewed, and the error is [ErrNameInUse].
func (x Brokers) AwaitName(ctx context.Context, id meta.BrokerID, own meta.StorageID, ttl time.Duration) error {
	const pollsPerLease = 16 // polls are counted, so that time without a quorum is not
	for poll := 0; ; poll++ {
		kv, found, _, err := x.c.kv.Get(ctx, brokerKey(id))
		if err != nil || !found {
			return err
		}
		holder, err := decodeBroker(kv)
		if err != nil || holder.Storage == own {
			return err
		}
		if poll == pollsPerLease*5/2 {
			return nameInUse(holder)
		}
		select {
		case <-time.After(ttl / pollsPerLease):
		case <-ctx.Done():
			return meta.Errorf(meta.ErrUnavailable, "waiting for the earlier registration of broker %s to end: %w", id, ctx.Err())
		}
	}
}

func nameInUse(holder BrokerRow) error {
	return meta.Errorf(ErrNameInUse, "a broker named %s is already running at %s with another data directory (storage id %s): give a new broker a name of its own with --broker, or stop the other one first",
		holder.ID, strings.Join(holder.Addresses, ", "), holder.Storage)
}
