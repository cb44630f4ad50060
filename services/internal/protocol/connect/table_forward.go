package connect

import (
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/tableapi"
)

func (f *forwarder) ExecuteKeys(ctx context.Context, r tableapi.KeysRequest) ([]tableapi.KeyResult, error) {
	m := &varvev1.BatchKeysRequest{Operations: each(r.Ops, keyOpOut), CheckShard: r.CheckShard}
	m.Table, m.Incarnation = streamRefOut(r.Table)
	done := func(_ proto.Message, err error) error { return leaderErrorIn(err) }
	if r.OnlyGets() {
		f, done = f.charged()
	}
	out, err := f.tables.BatchKeys(via(ctx, f), m)
	err = done(out, err)
	if err == nil && len(out.GetResults()) != len(r.Ops) {
		return nil, fmt.Errorf("broker %s returned %d results for %d operations", f.hop.Broker, len(out.GetResults()), len(r.Ops))
	}
	return each(out.GetResults(), keyResultIn), err
}

func (f *forwarder) ListKeys(ctx context.Context, r tableapi.ListKeysRequest) (tableapi.KeyPage, error) {
	m := &varvev1.ListKeysRequest{Prefix: r.Prefix, PageSize: r.PageSize, PageToken: r.PageToken, KeysOnly: r.KeysOnly, Shard: r.Shard}
	m.Table, m.Incarnation = streamRefOut(r.Table)
	f, done := f.charged()
	out, err := f.tables.ListKeys(via(ctx, f), m)
	return tableapi.KeyPage{Entries: each(out.GetEntries(), tableEntryIn), NextPageToken: out.GetNextPageToken()}, done(out, err)
}

func (f *forwarder) WatchKeys(ctx context.Context, r tableapi.WatchRequest) (tableapi.WatchPage, error) {
	m := &varvev1.WatchKeysRequest{Key: r.Key, Prefix: r.Prefix, Current: r.Current, AfterVersion: r.AfterVersion, Cursor: r.Cursor, Wait: durationpb.New(r.Wait)}
	m.Table, m.Incarnation = streamRefOut(r.Table)
	f, done := f.charged()
	out, err := f.tables.WatchKeys(via(ctx, f), m)
	events := each(out.GetEvents(), func(e *varvev1.TableEvent) tableapi.TableEvent {
		return tableapi.TableEvent{Kind: tableapi.EventKind(e.GetKind()), TableEntry: tableEntryIn(e.GetEntry())}
	})
	return tableapi.WatchPage{Events: events, Cursor: out.GetCursor()}, done(out, err)
}

func keyOpOut(op tableapi.KeyOp) *varvev1.KeyOperation {
	return &varvev1.KeyOperation{
		Kind: varvev1.KeyOperationKind(op.Kind), Key: op.Key, Value: op.Value, Delta: op.Delta, Ttl: ttlOut(op.TTL),
		IfAbsent: op.IfAbsent, IfVersion: op.IfVersion, RequestId: op.RequestID, Sequence: op.Sequence, KeepTtl: op.KeepTTL,
	}
}

func keyResultIn(m *varvev1.KeyResult) tableapi.KeyResult {
	d := m.GetError()
	if d == nil {
		return tableapi.KeyResult{Version: m.GetVersion(), Value: m.GetValue(), TTL: m.GetTtl().AsDuration(), Sum: m.GetSum()}
	}
	code := connect.CodeInternal
	if i := slices.IndexFunc(wireClasses[:], func(c wireClass) bool { return c.reason == d.GetReason() }); i >= 0 {
		code = wireClasses[i].code
	}
	return tableapi.KeyResult{Err: failureIn(d, code)}
}

func tableEntryIn(m *varvev1.TableEntry) tableapi.TableEntry {
	return tableapi.TableEntry{Key: m.GetKey(), Value: m.GetValue(), Version: m.GetVersion(), TTL: m.GetTtl().AsDuration()}
}
