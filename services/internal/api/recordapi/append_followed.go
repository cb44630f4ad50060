package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// appendAtFollowedLeader forwards an append to the leader that this broker's replica follows. That saves a read
// of the catalog for most forwarded appends, and the checks that the leader repeats.
//
// It reports false if it knows no leader or that broker does not lead. Nothing has been stored then.
func (s Records) appendAtFollowedLeader(ctx context.Context, by api.Caller, r *AppendRequest, prepared *preparedAppend) (_ AppendResult, answered bool, _ error) {
	if by.NoForwarding || r.Close { // The caller would take the success of a close for one on this broker.
		return AppendResult{}, false, nil
	}
	leader, ok := s.broker.FollowedLeader(prepared.id)
	if !ok {
		return AppendResult{}, false, nil
	}
	elsewhere := &meta.NotLeader{Leader: leader, Address: s.broker.Registry().Address(leader)}
	pinned := *r
	if r.Shard == nil { // The shard was chosen for this incarnation, which may have been replaced without this broker's knowledge.
		pinned.Stream.Incarnation = &prepared.id.Incarnation
	}
	out, err := s.forwardAppend(ctx, by, &pinned, prepared, elsewhere)
	if err == nil {
		return out, true, nil
	}
	failure := api.Classify(err)
	sentBack := failure.Class == api.ClassNotLeader && !failure.MayHaveApplied
	return out, !sentBack, err
}
