package api

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/limit/quota"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/table"
)

// Tables holds the operations on the keys of tables. A table is a compacted stream.
type Tables struct {
	*core
}

// The types of package table that protocols need.
type (
	KeyOp      = table.Op
	KeyOpKind  = table.Kind
	KeyResult  = table.Result
	TableEntry = table.Entry
)

// maxKeyOps bounds the operations of one [KeysRequest].
const maxKeyOps = 1000

// TableForwarder is the part of a [Forwarder] that runs table operations on a shard's leader.
type TableForwarder interface {
	ExecuteKeys(context.Context, KeysRequest) ([]KeyResult, error)
	ListKeys(context.Context, ListKeysRequest) (KeyPage, error)
	WatchKeys(context.Context, WatchRequest) (WatchPage, error)
}

func newTables(c *core) Tables {
	c.tables = table.New(table.Options{
		Host: tableHost{c.broker}, Memory: c.opts.TableMemory, Accounts: c.opts.Memory, Now: c.opts.Now, Views: newBatchCodec(c.opts.Memory).Views,
	})
	return Tables{c}
}

// TableMetrics returns the metrics of the tables that this broker leads.
func (s *Service) TableMetrics() []prometheus.Collector { return s.Tables.tables.Collectors() }

// tableHost implements [table.Host].
type tableHost struct{ broker *broker.Broker }

func (h tableHost) Lead(ctx context.Context, id meta.ShardID) (table.Shard, error) {
	term, err := h.broker.Term(ctx, id)
	return tableShard{term}, err
}

func (h tableHost) EarliestTime() (meta.Micros, bool) { return h.broker.Clock().EarliestTime() }

func (h tableHost) LikelyTime() meta.Micros { return h.broker.Clock().LikelyTime() }

// tableShard implements [table.Shard].
type tableShard struct{ *broker.Term }

func (s tableShard) Open(ctx context.Context) (table.Cursor, error) { return s.Term.Open(ctx) }

// KeysRequest runs operations on keys of one shard. They are either all gets or all writes.
type KeysRequest struct {
	Table StreamRef
	Ops   []KeyOp
	// Redirect makes the request fail with [ClassNotLeader] instead of being forwarded.
	Redirect bool
}

func (r *KeysRequest) only(kind table.Kind) bool {
	return !slices.ContainsFunc(r.Ops, func(op KeyOp) bool { return op.Kind != kind })
}

// Execute returns one result for each operation. Gets need the verb read, and writes the verb
// append. An add needs both, because it returns the counter.
func (s Tables) Execute(ctx context.Context, by Caller, r KeysRequest) (results []KeyResult, err error) {
	defer s.complete(ctx, &err)
	verb := access.Append
	if r.only(table.Get) {
		verb = access.Read
	}
	n, want, err := s.authorizeStream(ctx, by, verb, r.Table)
	if err == nil && slices.ContainsFunc(r.Ops, func(op KeyOp) bool { return op.Kind == table.Add }) {
		err = s.authorizeName(ctx, by, access.Read, n)
	}
	if err != nil {
		return nil, err
	}
	if len(r.Ops) == 0 || len(r.Ops) > maxKeyOps {
		return nil, meta.Invalidf("the batch has %d operations: use 1 to %d", len(r.Ops), maxKeyOps)
	}
	if r.Redirect {
		by = by.WithoutForwarding()
	}
	return onTable(ctx, s, by, n, want, func(t *target) ([]KeyResult, error) {
		if err := s.admitKeys(ctx, by, n.Namespace, &r); err != nil {
			return nil, err
		}
		var results []KeyResult
		var err error
		shard := t.tableShard(batch.ShardOf(r.Ops[0].Key, int(t.Shards)))
		if verb == access.Append {
			err = s.useToAppend(ctx, t, shard.ID)
		}
		if err == nil {
			results, err = s.tables.Execute(ctx, shard, r.Ops)
		}
		size := 0
		for i := range results {
			results[i].Err, size = classifyTable(results[i].Err), size+len(results[i].Value)
		}
		if tenant := s.quotas.Tenant(n.Namespace); tenant != nil && err == nil {
			tenant.Charge(quota.BytesOut, int64(size))
			tenant.Charge(quota.Requests, int64(len(results)-1)) // Each operation counts as a request.
		}
		return orForwardTable(ctx, s, by, results, err, func(leader TableForwarder) ([]KeyResult, error) { return leader.ExecuteKeys(ctx, r) })
	})
}

// admitKeys waits until the namespace's quota allows the operations. Deletes of keys that exist are
// accepted at the limit of stored bytes, because compaction then frees space.
func (s Tables) admitKeys(ctx context.Context, by Caller, namespace string, r *KeysRequest) error {
	tenant := s.quotas.Tenant(namespace)
	if tenant == nil || r.only(table.Get) {
		return s.admitOut(ctx, by, namespace)
	}
	size := 0
	for i := range r.Ops {
		size += len(r.Ops[i].Key) + len(r.Ops[i].Value)
	}
	if r.only(table.Delete) {
		return by.withCall(func(call *Call) error {
			if err := call.Wait(ctx, tenant, quota.BytesIn, int64(size)); err != nil {
				return err
			}
			// Deletes of existing keys must not wait for a slow measurement. The others are then told to retry.
			brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			full := call.Store(brief, tenant, int64(size))
			for i := range r.Ops {
				r.Ops[i].OverQuota = full
			}
			return nil
		})
	}
	return s.chargeIn(ctx, by, namespace, size)
}

// chargeEntries charges entries that this broker has read.
func (s Tables) chargeEntries(namespace string, entries []TableEntry) {
	size := 0
	for _, e := range entries {
		size += len(e.Key) + len(e.Value)
	}
	s.chargeOut(namespace, size)
}

// onTable resolves a table for an authorized caller and runs an operation on it. It never creates
// a stream. If the caller names no incarnation and the cached one was deleted, it tries once more.
func onTable[T any](ctx context.Context, s Tables, by Caller, n meta.StreamName, want meta.Incarnation, run func(*target) (T, error)) (out T, err error) {
	for retried := false; ; retried = true {
		t, err := s.resolveAs(ctx, by, access.Describe, n, want, true)
		if err == nil {
			err = s.use(ctx, &t)
		}
		if err != nil {
			return out, err
		}
		defer s.keepInUse(ctx, by, &t)() // A watch may wait for longer than the TTL.
		if !t.Config.Compact {
			err = meta.Invalidf("stream %s is not a table, because it is not compacted: create a table with `varve kv create`", n)
		} else if t.Config.KeysMoved || t.Config.CompactionChanged {
			err = meta.Invalidf("stream %s is not a table, because it has gained shards or was not always compacted: create a table with `varve kv create`", n)
		} else if out, err = run(&t); err == nil || !deletedAndNotApplied(err) {
			return out, t.explain(classifyTable(err))
		}
		if want != 0 || retried {
			return out, t.explain(err)
		}
		s.broker.Streams().Forget(n)
	}
}

func (t *target) tableShard(n uint32) *table.Config {
	return &table.Config{ID: t.Shard(n), Shards: t.Shards, StreamConfig: t.Effective}
}

// pinned returns a reference to exactly this incarnation.
func (t *target) pinned() StreamRef {
	return StreamRef{Name: t.Name.String(), Incarnation: new(t.Incarnation)}
}

// orForwardTable is [orForward] for a table operation.
func orForwardTable[T any](ctx context.Context, s Tables, by Caller, local T, err error, call func(TableForwarder) (T, error)) (T, error) {
	return orForward(ctx, s.core, by, local, err, func(f Forwarder) (T, error) {
		leader, ok := f.(TableForwarder)
		if !ok {
			return local, ErrNotDelivered
		}
		return call(leader)
	})
}

var tableClasses = []struct {
	is    error
	class Class
}{
	{table.ErrKeyNotFound, ClassKeyNotFound},
	{table.ErrKeyExists, ClassKeyExists},
	{table.ErrVersionMismatch, ClassVersionMismatch},
	{table.ErrNotCounter, ClassNotCounter},
	{table.ErrOverflow, ClassCounterOverflow},
	{table.ErrFull, ClassExhausted},
}

// classifyTable turns the refusals of package table into failures that are not retried, and
// returns other errors unchanged.
func classifyTable(err error) error {
	for _, c := range tableClasses {
		if errors.Is(err, c.is) {
			return &Failure{Class: c.class, Message: err.Error(), MayHaveApplied: IsOutcomeUnknown(err)}
		}
	}
	return err
}
