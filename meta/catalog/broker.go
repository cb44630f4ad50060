package catalog

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Brokers has the registrations of the running brokers, and the hints that they leave for each other.
// A registration hangs on a lease, so it ends with its broker; see [Session].
type Brokers struct{ c *Catalog }

// Session is a broker's registration and the lease it hangs on. Whoever
// registered keeps it alive by calling Renew, at about a third of the lease's
// time. Not for concurrent use.
type Session struct {
	c     *Catalog
	Row   BrokerRow
	Lease kvstore.LeaseID
}

// Register announces a running broker under a lease of ttl, at least 2 s, and raises the registration counter.
// It replaces the registration of the same or an earlier start of the same data directory at once. For that of
// another directory it waits, as [Brokers.AwaitName] does.
//
// An earlier start than the registered one is a meta.ErrStranger. A broker that cannot read the cluster's format
// level or lacks a finalized feature is a meta.ErrFormatLevel.
func (x Brokers) Register(ctx context.Context, row BrokerRow, ttl time.Duration) (*Session, error) {
	if err := row.ID.Validate(); err != nil {
		return nil, err
	}
	if row.Storage.IsZero() || row.Boot == 0 {
		return nil, meta.Invalidf("broker %s cannot register without a storage id or boot nonce", row.ID)
	}
	if err := x.AwaitName(ctx, row.ID, row.Storage, ttl); err != nil {
		return nil, err
	}
	lease, err := x.c.kv.Lease(ctx, max(ttl, 2*time.Second))
	if err != nil {
		return nil, err
	}
	row, err = change(ctx, x.c, "register broker "+string(row.ID), func() (BrokerRow, error) {
		return x.registerOnce(ctx, row, lease)
	})
	if err != nil {
		// Best effort: what is left ends with its time.
		revoking, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = x.c.kv.Revoke(revoking, lease)
		return nil, err
	}
	return &Session{c: x.c, Row: row, Lease: lease}, nil
}

func (x Brokers) registerOnce(ctx context.Context, row BrokerRow, lease kvstore.LeaseID) (BrokerRow, error) {
	if row.Level < x.c.Level() {
		return row, meta.Errorf(meta.ErrFormatLevel, "broker %s supports format levels up to %d, but the cluster uses level %d: upgrade it", row.ID, row.Level, x.c.Level())
	}
	// The counter is read first: a feature finalized after this point either sees
	// this registration's counter or makes its comparison fail.
	_, counted, count, err := x.c.counter(ctx, keyRegistrations)
	if err != nil {
		return row, err
	}
	if err := x.c.Features().checkBroker(ctx, row); err != nil {
		return row, err
	}
	kv, found, _, err := x.c.kv.Get(ctx, brokerKey(row.ID))
	if err != nil {
		return row, err
	}
	if found {
		old, err := decodeBroker(kv)
		if err != nil {
			return row, err
		}
		if old.Storage == row.Storage && old.Start > row.Start {
			return row, meta.Errorf(meta.ErrStranger, "broker %s: its data directory is older than the catalog expects: start %d is already registered, and this is start %d", row.ID, old.Start, row.Start)
		}
		if old.Storage != row.Storage {
			return row, nameInUse(old)
		}
		if kv.Lease == lease {
			row.Revision = kv.Mod
			return row, nil // an attempt of ours whose answer was lost
		}
	}
	r, err := x.c.commit(ctx, kvstore.Transaction{
		If:   append(counted, kvstore.Unchanged(brokerKey(row.ID), kv.Mod, kv.Value)...),
		Then: []kvstore.Op{count, {Key: brokerKey(row.ID), Value: encodeBroker(row), Lease: lease}},
	})
	if err == nil && !r.Applied {
		err = errRaced
	}
	row.Revision = r.Revision
	return row, err
}

// Renew keeps the lease alive and checks that the registration is still this
// session's. After kvstore.ErrLease it has ended or was replaced, so register again.
func (s *Session) Renew(ctx context.Context) error {
	if err := s.c.kv.KeepAlive(ctx, s.Lease); err != nil {
		return err
	}
	_, err := s.registration(ctx)
	return err
}

// registration reads what is stored, which must be this session's.
func (s *Session) registration(ctx context.Context) (kvstore.KeyValue, error) {
	kv, found, _, err := s.c.kv.Get(ctx, brokerKey(s.Row.ID))
	if err == nil && (!found || kv.Lease != s.Lease) {
		err = meta.Errorf(kvstore.ErrLease, "broker %s: its registration was replaced or has ended", s.Row.ID)
	}
	return kv, err
}

// End takes the registration back, as a broker does that stops.
func (s *Session) End(ctx context.Context) error {
	if err := s.c.kv.Revoke(ctx, s.Lease); err != nil && !errors.Is(err, kvstore.ErrLease) {
		return err
	}
	return nil
}

// List lists the registered brokers by id.
func (x Brokers) List(ctx context.Context) ([]BrokerRow, error) {
	items, _, err := readAll(ctx, x.c.kv, dirBrokers)
	if err != nil {
		return nil, err
	}
	rows := make([]BrokerRow, 0, len(items))
	for _, kv := range items {
		b, err := decodeBroker(kv)
		if err != nil {
			return nil, err
		}
		rows = append(rows, b)
	}
	return rows, nil
}
