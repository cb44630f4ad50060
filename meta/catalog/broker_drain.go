package catalog

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Drain writes into a broker's registration that it is about to go, or no longer is.
// It holds for that start: a broker that starts anew does not drain. Anybody may call
// it. Errors: meta.ErrNotFound when the broker is not registered, meta.ErrConflict
// when it restarted during the request: try again.
func (x Brokers) Drain(ctx context.Context, id meta.BrokerID, draining bool) (BrokerRow, error) {
	if err := id.Validate(); err != nil {
		return BrokerRow{}, err
	}
	var boot meta.BootNonce
	return change(ctx, x.c, "drain broker "+string(id), func() (BrokerRow, error) {
		kv, found, _, err := x.c.kv.Get(ctx, brokerKey(id))
		if err != nil {
			return BrokerRow{}, err
		}
		if !found {
			return BrokerRow{}, meta.Errorf(meta.ErrNotFound, "broker %s is not registered", id)
		}
		row, err := decodeBroker(kv)
		if err != nil {
			return row, err
		}
		if boot != 0 && row.Boot != boot {
			return row, meta.Errorf(meta.ErrConflict, "broker %s restarted during the request: try again", id)
		}
		if boot = row.Boot; row.Draining == draining {
			return row, nil
		}
		row.Draining = draining
		row, err = x.rewrite(ctx, kv, row)
		if errors.Is(err, kvstore.ErrLease) {
			err = errRaced // it has just ended: the next look finds none, or another
		}
		return row, err
	})
}

// rewrite replaces what a registration says, on the lease that it hangs on.
func (x Brokers) rewrite(ctx context.Context, was kvstore.KeyValue, row BrokerRow) (BrokerRow, error) {
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   kvstore.Unchanged(was.Key, was.Mod, was.Value),
		Then: []kvstore.Op{{Key: was.Key, Value: encodeBroker(row), Lease: was.Lease}},
	})
	if err == nil && !r.Applied {
		err = errRaced
	}
	row.Revision = r.Revision
	return row, err
}
