package tableapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/table"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Tables holds the operations on the keys of tables. A table is a compacted stream.
type Tables struct{ *state }

// The types of package table that protocols need.
type (
	KeyOp      = table.Op
	KeyOpKind  = table.Kind
	KeyResult  = table.Result
	TableEntry = table.Entry
)

// maxKeyOps bounds the operations of one [KeysRequest].
const maxKeyOps = 1000

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	ExecuteKeys(context.Context, KeysRequest) ([]KeyResult, error)
	ListKeys(context.Context, ListKeysRequest) (KeyPage, error)
	WatchKeys(context.Context, WatchRequest) (WatchPage, error)
}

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
	Table api.StreamRef
	Ops   []KeyOp
	// Redirect makes the request fail with [api.ClassNotLeader] instead of being forwarded.
	Redirect bool
	// CheckShard, instead of Ops, fails if that shard has a record whose key belongs to another.
	CheckShard *uint32
}

// OnlyGets reports whether the request changes nothing.
func (r *KeysRequest) OnlyGets() bool { return r.only(table.Get) }

func (r *KeysRequest) only(kind table.Kind) bool {
	return !slices.ContainsFunc(r.Ops, func(op KeyOp) bool { return op.Kind != kind })
}

// Execute returns one result for each operation. Gets need the verb read, and writes the verb
// append. An add needs both, because it returns the counter.
func (s Tables) Execute(ctx context.Context, by api.Caller, r KeysRequest) (results []KeyResult, err error) {
	defer s.core.Complete(ctx, &err)
	if r.CheckShard != nil {
		return s.executeCheck(ctx, by, r)
	}
	verb := access.Append
	if r.OnlyGets() {
		verb = access.Read
	}
	n, want, err := s.core.AuthorizeStream(ctx, by, verb, r.Table)
	if err == nil && slices.ContainsFunc(r.Ops, func(op KeyOp) bool { return op.Kind == table.Add }) {
		err = s.core.AuthorizeName(ctx, by, access.Read, n)
	}
	if err != nil {
		return nil, err
	}
	if len(r.Ops) == 0 || len(r.Ops) > maxKeyOps {
		return nil, meta.Invalidf("the batch has %d operations: use 1 to %d", len(r.Ops), maxKeyOps)
	}
	checker := by
	if r.Redirect {
		by = by.WithoutForwarding()
	}
	return onTable(ctx, s, by, n, want, func(t *api.Target) ([]KeyResult, error) {
		if err := s.admitKeys(ctx, by, n.Namespace, &r); err != nil {
			return nil, err
		}
		if err := s.checkPlacement(ctx, checker, t); err != nil {
			return nil, err
		}
		var results []KeyResult
		var err error
		shard := shardConfig(t, batch.ShardOf(r.Ops[0].Key, int(t.Shards)))
		if verb == access.Append {
			err = s.core.RenewToAppend(ctx, t, shard.ID)
		}
		if err == nil {
			results, err = s.tables.Execute(ctx, shard, r.Ops)
		}
		size := 0
		for i := range results {
			results[i].Err, size = classifyTable(results[i].Err), size+len(results[i].Value)
		}
		if tenant := s.core.Quotas.Tenant(n.Namespace); tenant != nil && err == nil {
			tenant.Charge(quota.BytesOut, int64(size))
			tenant.Charge(quota.Requests, int64(len(results)-1)) // Each operation counts as a request.
		}
		return api.OrForward(s.core, by, results, err, func(leader Forwarder) ([]KeyResult, error) { return leader.ExecuteKeys(ctx, r) })
	})
}

// admitKeys waits until the namespace's quota allows the operations. Deletes of keys that exist are
// accepted at the limit of stored bytes, because compaction then frees space.
func (s Tables) admitKeys(ctx context.Context, by api.Caller, namespace string, r *KeysRequest) error {
	tenant := s.core.Quotas.Tenant(namespace)
	if tenant == nil || r.OnlyGets() {
		return s.core.AdmitOut(ctx, by, namespace)
	}
	size := 0
	for i := range r.Ops {
		size += len(r.Ops[i].Key) + len(r.Ops[i].Value)
	}
	if r.only(table.Delete) {
		return by.WithCall(func(call *api.Call) error {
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
	return s.core.ChargeIn(ctx, by, namespace, size)
}

// chargeEntries charges entries that this broker has read.
func (s Tables) chargeEntries(namespace string, entries []TableEntry) {
	size := 0
	for _, e := range entries {
		size += len(e.Key) + len(e.Value)
	}
	s.core.ChargeOut(namespace, size)
}

// onTable resolves a table for an authorized caller and runs an operation on it. It never creates
// a stream. If the caller names no incarnation and the cached one was deleted, it tries once more.
func onTable[T any](ctx context.Context, s Tables, by api.Caller, n meta.StreamName, want meta.Incarnation, run func(*api.Target) (T, error)) (out T, err error) {
	for retried := false; ; retried = true {
		t, err := s.core.ResolveAs(ctx, by, access.Describe, n, want, true)
		if err == nil {
			err = s.core.Renew(ctx, &t)
		}
		if err != nil {
			return out, err
		}
		defer s.core.KeepInUse(ctx, by, &t)() // A watch may wait for longer than the TTL.
		if !t.Config.Compact {
			err = meta.Invalidf("stream %s is not a table, because it is not compacted: create a table with `varve kv create`", n)
		} else if t.Config.KeysMoved || t.Config.CompactionChanged {
			err = meta.Invalidf("stream %s is not a table, because it has gained shards or was not always compacted: create a table with `varve kv create`", n)
		} else if out, err = run(&t); err == nil || !api.DeletedAndNotApplied(err) {
			return out, t.Explain(classifyTable(err))
		}
		if want != 0 || retried {
			return out, t.Explain(err)
		}
		s.broker.Streams().Forget(n)
	}
}

func shardConfig(t *api.Target, n uint32) *table.Config {
	return &table.Config{ID: t.Shard(n), Shards: t.Shards, StreamConfig: t.Effective}
}

var tableClasses = []struct {
	is    error
	class api.Class
}{
	{table.ErrKeyNotFound, api.ClassKeyNotFound},
	{table.ErrKeyExists, api.ClassKeyExists},
	{table.ErrVersionMismatch, api.ClassVersionMismatch},
	{table.ErrNotCounter, api.ClassNotCounter},
	{table.ErrOverflow, api.ClassCounterOverflow},
	{table.ErrFull, api.ClassExhausted},
}

// classifyTable turns the refusals of package table into failures that are not retried, and
// returns other errors unchanged.
func classifyTable(err error) error {
	for _, c := range tableClasses {
		if errors.Is(err, c.is) {
			return &api.Failure{Class: c.class, Message: err.Error(), MayHaveApplied: api.IsOutcomeUnknown(err)}
		}
	}
	return err
}
