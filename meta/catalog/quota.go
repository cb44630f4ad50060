package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// dirQuotas holds one row for each namespace that has a quota. The row outlives its namespace,
	// so that a tenant cannot shed it by creating the namespace again.
	dirQuotas = "quotas/"

	quotaLevel uint16 = 2
)

// MaxQuota is the largest value of a limit.
const MaxQuota = 1 << 60

// Quotas has the limits of namespaces, and reports how much of them is used. Creations enforce the limits on rows themselves.
type Quotas struct{ c *Catalog }

// Quota holds the limits of a namespace. Zero means no limit.
type Quota struct {
	Streams     uint64 `json:"streams,omitempty"`      // In the cluster.
	StoredBytes uint64 `json:"stored_bytes,omitempty"` // In the cluster.
	Connections uint64 `json:"connections,omitempty"`  // On each broker.
	BytesIn     uint64 `json:"bytes_in,omitempty"`     // Per second on each broker, as are the next three.
	BytesOut    uint64 `json:"bytes_out,omitempty"`
	Requests    uint64 `json:"requests,omitempty"`
	Creations   uint64 `json:"creations,omitempty"`

	// The following apply in the cluster.
	Shards uint64 `json:"shards,omitempty"`
	Queues uint64 `json:"queues,omitempty"`
	Names  uint64 `json:"names,omitempty"` // Of streams and queues, including deleted ones until their tombstones are folded.
}

func (q Quota) level() uint16 {
	if max(q.Shards, q.Queues, q.Names) > 0 {
		return recoveryLevel
	}
	return quotaLevel
}

// QuotaRow is a namespace and its quota.
type QuotaRow struct {
	Namespace string `json:"namespace"`
	Quota     Quota  `json:"quota"`
}

type quotaWire struct {
	Level uint16 `json:"level"`
	QuotaRow
}

func quotaKey(namespace string) string { return dirQuotas + namespace }

func encodeQuota(q QuotaRow) []byte { return encode(quotaWire{q.Quota.level(), q}) }

func decodeQuota(kv kvstore.KeyValue) (QuotaRow, error) {
	w, err := decode(kv, recoveryLevel, func(w *quotaWire) uint16 { return w.Level })
	if err == nil && quotaKey(w.Namespace) != kv.Key {
		err = misplaced(kv, "the quota of namespace "+w.Namespace)
	}
	return w.QuotaRow, err
}

// QuotaExceeded says that a request would take a namespace over a hard limit. It is a
// meta.ErrExhausted that does not pass by itself.
type QuotaExceeded struct {
	Namespace string
	Limit     string // Such as "10 streams".
	Remedy    string // What the tenant can do, such as "delete a stream".
}

// Error implements error.
func (e *QuotaExceeded) Error() string {
	return fmt.Sprintf("namespace %s would exceed its quota of %s: %s, or have the quota raised with `varve quota set`", e.Namespace, e.Limit, e.Remedy)
}

// Is makes the error a meta.ErrExhausted.
func (e *QuotaExceeded) Is(kind error) bool { return kind == meta.ErrExhausted }

// Get returns the quota of a namespace, which is zero if it has none.
func (x Quotas) Get(ctx context.Context, namespace string) (Quota, error) {
	q, _, err := x.read(ctx, namespace)
	return q, err
}

// read also returns the comparisons that hold while the quota is unchanged.
func (x Quotas) read(ctx context.Context, namespace string) (Quota, []kvstore.Compare, error) {
	kv, found, _, err := x.c.kv.Get(ctx, quotaKey(namespace))
	if err != nil || !found {
		return Quota{}, kvstore.Unchanged(quotaKey(namespace), 0, nil), err
	}
	row, err := decodeQuota(kv)
	return row.Quota, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value), err
}

// Update applies update to the quota of a namespace and returns the result. It may call update
// more than once. Errors: meta.ErrNotFound, meta.ErrInvalid.
func (x Quotas) Update(ctx context.Context, namespace string, update func(*Quota)) (Quota, error) {
	if err := meta.ValidateNamespace(namespace); err != nil {
		return Quota{}, err
	}
	return change(ctx, x.c, "set the quota of namespace "+namespace, func() (Quota, error) {
		old, guards, err := x.read(ctx, namespace)
		q := old
		if update(&q); err == nil && old == (Quota{}) && q != old {
			_, err = x.c.Namespace(ctx, namespace)
		}
		if err != nil || q == old {
			return q, err
		}
		if most := max(q.Streams, q.StoredBytes, q.Connections, q.BytesIn, q.BytesOut, q.Requests, q.Creations, q.Shards, q.Queues, q.Names); most > MaxQuota {
			return q, meta.Invalidf("limit %d is too large: the maximum is %d, and 0 removes a limit", most, uint64(MaxQuota))
		}
		write := kvstore.Op{Key: quotaKey(namespace), Delete: true}
		if q != (Quota{}) {
			write = kvstore.Op{Key: write.Key, Value: encodeQuota(QuotaRow{namespace, q})}
		}
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{If: guards, Then: append(forgetUnusedCounts(namespace, old, q), write)})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return q, err
	})
}

// List returns all quotas by namespace, and the revision at which it read them. A row that does
// not decode is an error, but the other rows are returned with it.
func (x Quotas) List(ctx context.Context) (rows []QuotaRow, at meta.Revision, err error) {
	items, at, err := readAll(ctx, x.c.kv, dirQuotas)
	for _, kv := range items {
		err = errors.Join(err, push(&rows, kv, decodeQuota))
	}
	return rows, at, err
}

// Await returns when the quotas may have changed after a revision, or when ctx ends. An error
// means that the watch broke, so a change may have been missed.
func (x Quotas) Await(ctx context.Context, after meta.Revision) error {
	w := x.c.kv.Watch(ctx, dirQuotas, after+1)
	defer w.Close()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case changes, ok := <-w.C():
			if !ok {
				return w.Err()
			}
			if len(changes.Events) > 0 {
				return nil
			}
		}
	}
}

// RecentUsage counts what a namespace has, and reads at most 10,000 rows of each kind. For a larger namespace it returns the
// result of the last count in the background, and a [*meta.Throttled] until there is one.
func (x Quotas) RecentUsage(ctx context.Context, namespace string) (Usage, error) {
	last := x.c.creations.recounts.get(namespace)
	if !last.running && max(last.usage.Names, last.usage.Shards) <= inlineRows {
		u, err := rowCounter{kv: x.c.kv, inline: true}.countAll(ctx, namespace)
		if !errors.Is(err, errManyRows) {
			return u, err
		}
	}
	last = x.c.rowCounts().startRecount(namespace, recount.stale)
	if !last.known {
		return Usage{}, errCounting(namespace)
	}
	return last.usage, nil
}
