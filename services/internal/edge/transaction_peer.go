package edge

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/peer"
)

// This file has both ends of TransactionPeerService.

func (s *transactionService) CallTransactionPeer(ctx context.Context, r *varvev1.CallTransactionPeerRequest) (*varvev1.CallTransactionPeerResponse, error) {
	id, _ := shardIDIn(r) // The call is authorized first, and then refused.
	reply, err := s.api.Transactions.CallPeer(ctx, callerOf(ctx), id, transactionCallIn(r))
	return &varvev1.CallTransactionPeerResponse{
		HeldBack: heldBackOut(reply.HeldBack), Offset: uint64(reply.Offset), Marker: markerOut(reply.Marker), Cut: stampOut(reply.Cut),
	}, err
}

// transactionCallIn returns nil for a malformed call.
func transactionCallIn(r *varvev1.CallTransactionPeerRequest) api.TransactionCall {
	switch call := r.GetCall().(type) {
	case *varvev1.CallTransactionPeerRequest_End_:
		snapshot, _ := meta.ParseSnapshotKey(call.End.GetSnapshot()) // An empty key means none.
		if m := api.DecodeMarker(call.End.GetMarker()); m != nil {
			return api.EndCall{Marker: *m, After: api.TransactionSnapshotCut{Snapshot: snapshot, At: stampIn(call.End.GetCut())}}
		}
	case *varvev1.CallTransactionPeerRequest_Archive:
		return api.ArchiveCall{}
	case *varvev1.CallTransactionPeerRequest_Inspect:
		if m := api.DecodeMarker(call.Inspect); m != nil {
			return api.InspectCall{Marker: *m}
		}
	case *varvev1.CallTransactionPeerRequest_Spill:
		return api.SpillCall{Value: call.Spill}
	case *varvev1.CallTransactionPeerRequest_Resolve:
		if m := api.DecodeMarker(call.Resolve); m != nil {
			return api.ResolveCall{Marker: *m}
		}
	case *varvev1.CallTransactionPeerRequest_Abandon:
		return api.AbandonCall{}
	case *varvev1.CallTransactionPeerRequest_Cut:
		if snapshot, err := meta.ParseSnapshotKey(call.Cut); err == nil {
			return api.CutCall{Snapshot: snapshot}
		}
	}
	return nil
}

func (f *forwarder) CallTransactionPeer(ctx context.Context, id meta.ShardID, call api.TransactionCall) (api.TransactionReply, error) {
	r := &varvev1.CallTransactionPeerRequest{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Shard: id.Shard}
	switch call := call.(type) {
	case api.EndCall:
		end := &varvev1.CallTransactionPeerRequest_End{Marker: call.AppendTo(nil)}
		if call.After != (api.TransactionSnapshotCut{}) {
			end.Snapshot, end.Cut = call.After.Snapshot.Key(), stampOut(call.After.At)
		}
		r.Call = &varvev1.CallTransactionPeerRequest_End_{End: end}
	case api.ArchiveCall:
		r.Call = &varvev1.CallTransactionPeerRequest_Archive{Archive: true}
	case api.InspectCall:
		r.Call = &varvev1.CallTransactionPeerRequest_Inspect{Inspect: call.AppendTo(nil)}
	case api.SpillCall:
		r.Call = &varvev1.CallTransactionPeerRequest_Spill{Spill: call.Value}
	case api.ResolveCall:
		r.Call = &varvev1.CallTransactionPeerRequest_Resolve{Resolve: call.AppendTo(nil)}
	case api.AbandonCall:
		r.Call = &varvev1.CallTransactionPeerRequest_Abandon{Abandon: true}
	case api.CutCall:
		r.Call = &varvev1.CallTransactionPeerRequest_Cut{Cut: call.Snapshot.Key()}
	}
	out, err := varvev1connect.NewTransactionPeerServiceClient(f, peer.BaseURL, noGzip()).CallTransactionPeer(ctx, r)
	return api.TransactionReply{
		HeldBack: heldBackIn(out.GetHeldBack()), Offset: meta.Offset(out.GetOffset()), Marker: api.DecodeMarker(out.GetMarker()), Cut: stampIn(out.GetCut()),
	}, leaderErrorIn(err)
}

func markerOut(m *api.Marker) []byte {
	if m == nil {
		return nil
	}
	return m.AppendTo(nil)
}

func stampIn(m *varvev1.CommitStamp) api.Stamp {
	return api.Stamp{Lineage: m.GetLineage(), Generation: m.GetGeneration()}
}

func stampOut(s api.Stamp) *varvev1.CommitStamp {
	return &varvev1.CommitStamp{Lineage: s.Lineage, Generation: s.Generation}
}
