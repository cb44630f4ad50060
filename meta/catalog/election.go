package catalog

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// ErrDeposed says that a transaction was refused as its election is over.
var ErrDeposed = errors.New("this broker is no longer the controller")

// Elections chooses the controller. The winner holds the office until it resigns or its registration ends.
type Elections struct{ c *Catalog }

// Election is a won election: the controller key's revision, which every
// transaction of [Catalog.Fenced] compares.
type Election struct {
	Broker   meta.BrokerID
	Revision meta.Revision
}

// Campaign tries to become the one controller, on the broker's own lease. won is
// false, and holder set, while somebody else is. It does not wait.
func (x Elections) Campaign(ctx context.Context, s *Session) (e Election, holder meta.BrokerID, won bool, err error) {
	e, err = change(ctx, x.c, "campaign for controller", func() (Election, error) {
		kv, found, _, err := x.c.kv.Get(ctx, keyController)
		if err != nil {
			return Election{}, err
		}
		if found {
			holder, won = meta.BrokerID(kv.Value), kv.Lease == s.Lease
			return Election{Broker: holder, Revision: kv.Mod}, nil
		}
		r, err := x.c.commit(ctx, kvstore.Transaction{
			If:   []kvstore.Compare{{Kind: kvstore.CompareMod, Key: keyController}},
			Then: []kvstore.Op{{Key: keyController, Value: []byte(s.Row.ID), Lease: s.Lease}},
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		holder, won = s.Row.ID, err == nil
		return Election{Broker: s.Row.ID, Revision: r.Revision}, err
	})
	return e, holder, won && err == nil, err
}

// Controller is the broker that is elected; "" while there is none.
func (x Elections) Controller(ctx context.Context) (meta.BrokerID, error) {
	kv, _, _, err := x.c.kv.Get(ctx, keyController)
	return meta.BrokerID(kv.Value), err
}

// Resign gives the election up, if it is still held.
func (x Elections) Resign(ctx context.Context, e Election) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{
		If:   kvstore.Unchanged(keyController, e.Revision, []byte(e.Broker)),
		Then: []kvstore.Op{{Key: keyController, Delete: true}},
	})
	return err
}
