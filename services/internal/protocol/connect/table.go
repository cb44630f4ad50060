package connect

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/tableapi"
)

// tableService serves TableService.
type tableService struct{ *Server }

// tableRequest is a message that names a table.
type tableRequest interface{ GetTable() string }

func tableRefIn(r tableRequest, incarnation *uint64) api.StreamRef {
	return streamRefIn(&varvev1.GetStreamRequest{Stream: r.GetTable()}, incarnation)
}

// one runs a single operation, whose refusal is the error of the call.
func (s *tableService) one(ctx context.Context, table api.StreamRef, m *varvev1.KeyOperation) (tableapi.KeyResult, error) {
	results, err := s.api.Tables.Execute(ctx, callerOf(ctx), tableapi.KeysRequest{Table: table, Ops: []tableapi.KeyOp{keyOpIn(m)}})
	if err != nil {
		return tableapi.KeyResult{}, err
	}
	return results[0], results[0].Err
}

func (s *tableService) GetKey(ctx context.Context, r *varvev1.GetKeyRequest) (*varvev1.GetKeyResponse, error) {
	got, err := s.one(ctx, tableRefIn(r, r.Incarnation), &varvev1.KeyOperation{Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_GET, Key: r.GetKey()})
	return &varvev1.GetKeyResponse{Entry: tableEntryOut(tableapi.TableEntry{Key: r.GetKey(), Value: got.Value, Version: got.Version, TTL: got.TTL})}, err
}

func (s *tableService) PutKey(ctx context.Context, r *varvev1.PutKeyRequest) (*varvev1.PutKeyResponse, error) {
	got, err := s.one(ctx, tableRefIn(r, r.Incarnation), &varvev1.KeyOperation{
		Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_PUT, Key: r.GetKey(), Value: r.GetValue(), Ttl: r.GetTtl(), KeepTtl: r.GetKeepTtl(),
		IfAbsent: r.GetIfAbsent(), IfVersion: r.IfVersion, RequestId: r.GetRequestId(),
	})
	return &varvev1.PutKeyResponse{Version: got.Version}, err
}

func (s *tableService) DeleteKey(ctx context.Context, r *varvev1.DeleteKeyRequest) (*varvev1.DeleteKeyResponse, error) {
	got, err := s.one(ctx, tableRefIn(r, r.Incarnation), &varvev1.KeyOperation{
		Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_DELETE, Key: r.GetKey(), IfVersion: r.IfVersion, RequestId: r.GetRequestId(),
	})
	return &varvev1.DeleteKeyResponse{Version: got.Version}, err
}

func (s *tableService) AddToKey(ctx context.Context, r *varvev1.AddToKeyRequest) (*varvev1.AddToKeyResponse, error) {
	got, err := s.one(ctx, tableRefIn(r, r.Incarnation), &varvev1.KeyOperation{
		Kind: varvev1.KeyOperationKind_KEY_OPERATION_KIND_ADD, Key: r.GetKey(), Delta: r.GetDelta(), Ttl: r.GetTtl(),
		IfAbsent: r.GetIfAbsent(), IfVersion: r.IfVersion, RequestId: r.GetRequestId(),
	})
	return &varvev1.AddToKeyResponse{Sum: &got.Sum, Version: got.Version}, err
}

func (s *tableService) BatchKeys(ctx context.Context, r *varvev1.BatchKeysRequest) (*varvev1.BatchKeysResponse, error) {
	results, err := s.api.Tables.Execute(ctx, callerOf(ctx), tableapi.KeysRequest{
		Table: tableRefIn(r, r.Incarnation), Ops: each(r.GetOperations(), keyOpIn), Redirect: r.GetRedirect(), CheckShard: r.CheckShard,
	})
	return &varvev1.BatchKeysResponse{Results: each(results, keyResultOut)}, err
}

func (s *tableService) ListKeys(ctx context.Context, r *varvev1.ListKeysRequest) (*varvev1.ListKeysResponse, error) {
	page, err := s.api.Tables.List(ctx, callerOf(ctx), tableapi.ListKeysRequest{
		Table: tableRefIn(r, r.Incarnation), Prefix: r.GetPrefix(), PageSize: r.GetPageSize(), PageToken: r.GetPageToken(), KeysOnly: r.GetKeysOnly(), Shard: r.Shard,
	})
	return &varvev1.ListKeysResponse{Entries: each(page.Entries, tableEntryOut), NextPageToken: page.NextPageToken}, err
}

func (s *tableService) WatchKeys(ctx context.Context, r *varvev1.WatchKeysRequest) (*varvev1.WatchKeysResponse, error) {
	page, err := s.api.Tables.Watch(ctx, callerOf(ctx), tableapi.WatchRequest{
		Table: tableRefIn(r, r.Incarnation), Key: r.GetKey(), Prefix: r.GetPrefix(),
		Current: r.GetCurrent(), AfterVersion: r.GetAfterVersion(), Cursor: r.GetCursor(), Wait: r.GetWait().AsDuration(),
	})
	return &varvev1.WatchKeysResponse{Events: each(page.Events, tableEventOut), Cursor: page.Cursor}, err
}

// keyOpIn decodes an operation. A duration that is out of range saturates, and is then refused.
func keyOpIn(m *varvev1.KeyOperation) tableapi.KeyOp {
	return tableapi.KeyOp{
		Kind: tableapi.KeyOpKind(m.GetKind()), Key: m.GetKey(), Value: m.GetValue(), Delta: m.GetDelta(), TTL: m.GetTtl().AsDuration(),
		IfAbsent: m.GetIfAbsent(), IfVersion: m.IfVersion, RequestID: m.GetRequestId(), Sequence: m.GetSequence(), KeepTTL: m.GetKeepTtl(),
	}
}

func ttlOut(ttl time.Duration) *durationpb.Duration {
	if ttl == 0 {
		return nil
	}
	return durationpb.New(ttl)
}

func keyResultOut(r tableapi.KeyResult) *varvev1.KeyResult {
	if r.Err != nil {
		return &varvev1.KeyResult{Error: failureOut(api.Classify(r.Err))}
	}
	return &varvev1.KeyResult{Version: r.Version, Value: r.Value, Ttl: ttlOut(r.TTL), Sum: r.Sum}
}

func tableEntryOut(e tableapi.TableEntry) *varvev1.TableEntry {
	return &varvev1.TableEntry{Key: e.Key, Value: e.Value, Version: e.Version, Ttl: ttlOut(e.TTL)}
}

func tableEventOut(e tableapi.TableEvent) *varvev1.TableEvent {
	m := &varvev1.TableEvent{Kind: varvev1.TableEventKind(e.Kind)}
	if e.Key != nil {
		m.Entry = tableEntryOut(e.TableEntry)
	}
	return m
}
