package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of TransactionPeerService.

func (s *transactionService) CallTransactionPeer(ctx context.Context, r *peerpb.CallTransactionPeerRequest) (*peerpb.CallTransactionPeerResponse, error) {
	id, _ := shardIDIn(r) // The call is authorized first, and then refused.
	reply, err := s.api.Transactions.CallPeer(ctx, callerOf(ctx), id, transactionCallIn(r))
	return &peerpb.CallTransactionPeerResponse{
		HeldBack: heldBackOut(reply.HeldBack), Offset: uint64(reply.Offset), Marker: markerOut(reply.Marker), Cut: stampOut(reply.Cut),
	}, err
}

// transactionCallIn returns nil for a malformed call.
func transactionCallIn(r *peerpb.CallTransactionPeerRequest) transactionapi.TransactionCall {
	switch call := r.GetCall().(type) {
	case *peerpb.CallTransactionPeerRequest_End_:
		snapshot, _ := meta.ParseSnapshotKey(call.End.GetSnapshot()) // An empty key means none.
		if m := transactionapi.DecodeMarker(call.End.GetMarker()); m != nil {
			return transactionapi.EndCall{Marker: *m, After: transactionapi.TransactionSnapshotCut{Snapshot: snapshot, At: stampIn(call.End.GetCut())}}
		}
	case *peerpb.CallTransactionPeerRequest_Archive:
		return transactionapi.ArchiveCall{}
	case *peerpb.CallTransactionPeerRequest_Inspect:
		if m := transactionapi.DecodeMarker(call.Inspect); m != nil {
			return transactionapi.InspectCall{Marker: *m}
		}
	case *peerpb.CallTransactionPeerRequest_Spill:
		return transactionapi.SpillCall{Value: call.Spill}
	case *peerpb.CallTransactionPeerRequest_Resolve:
		if m := transactionapi.DecodeMarker(call.Resolve); m != nil {
			return transactionapi.ResolveCall{Marker: *m}
		}
	case *peerpb.CallTransactionPeerRequest_Abandon:
		return transactionapi.AbandonCall{}
	case *peerpb.CallTransactionPeerRequest_Cut:
		if snapshot, err := meta.ParseSnapshotKey(call.Cut); err == nil {
			return transactionapi.CutCall{Snapshot: snapshot}
		}
	}
	return nil
}

func (f *forwarder) CallTransactionPeer(ctx context.Context, id meta.ShardID, call transactionapi.TransactionCall) (transactionapi.TransactionReply, error) {
	r := &peerpb.CallTransactionPeerRequest{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Shard: id.Shard}
	switch call := call.(type) {
	case transactionapi.EndCall:
		end := &peerpb.CallTransactionPeerRequest_End{Marker: call.AppendTo(nil)}
		if call.After != (transactionapi.TransactionSnapshotCut{}) {
			end.Snapshot, end.Cut = call.After.Snapshot.Key(), stampOut(call.After.At)
		}
		r.Call = &peerpb.CallTransactionPeerRequest_End_{End: end}
	case transactionapi.ArchiveCall:
		r.Call = &peerpb.CallTransactionPeerRequest_Archive{Archive: true}
	case transactionapi.InspectCall:
		r.Call = &peerpb.CallTransactionPeerRequest_Inspect{Inspect: call.AppendTo(nil)}
	case transactionapi.SpillCall:
		r.Call = &peerpb.CallTransactionPeerRequest_Spill{Spill: call.Value}
	case transactionapi.ResolveCall:
		r.Call = &peerpb.CallTransactionPeerRequest_Resolve{Resolve: call.AppendTo(nil)}
	case transactionapi.AbandonCall:
		r.Call = &peerpb.CallTransactionPeerRequest_Abandon{Abandon: true}
	case transactionapi.CutCall:
		r.Call = &peerpb.CallTransactionPeerRequest_Cut{Cut: call.Snapshot.Key()}
	}
	out, err := f.transactionPeer.CallTransactionPeer(via(ctx, f), r)
	return transactionapi.TransactionReply{
		HeldBack: heldBackIn(out.GetHeldBack()), Offset: meta.Offset(out.GetOffset()), Marker: transactionapi.DecodeMarker(out.GetMarker()), Cut: stampIn(out.GetCut()),
	}, leaderErrorIn(err)
}

func markerOut(m *transactionapi.Marker) []byte {
	if m == nil {
		return nil
	}
	return m.AppendTo(nil)
}

func stampIn(m *varvev1.CommitStamp) groupapi.Stamp {
	return groupapi.Stamp{Lineage: m.GetLineage(), Generation: m.GetGeneration()}
}

func stampOut(s groupapi.Stamp) *varvev1.CommitStamp {
	return &varvev1.CommitStamp{Lineage: s.Lineage, Generation: s.Generation}
}
