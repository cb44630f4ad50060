package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/security/access"
)

// ShardEnds is the range of offsets that a shard holds.
type ShardEnds struct {
	Incarnation   meta.Incarnation
	Lineage       meta.Lineage
	Shard, Shards uint32
	Start, Tail   meta.Offset
	LastAppend    meta.Micros // Zero if no record was ever appended.
	Closed        bool        // The shard is closed, and Tail is final.
}

func shardEnds(t *api.Target, id meta.ShardID, e broker.Ends) ShardEnds {
	out := ShardEnds{Incarnation: id.Incarnation, Lineage: e.Lineage, Shard: id.Shard, Shards: t.Shards, Start: e.Start, Tail: e.Tail, Closed: e.Closed}
	if e.Tail > 0 {
		out.LastAppend = e.LastTime
	}
	return out
}

// CheckTail returns a shard's ends as its leader has confirmed them.
func (s Records) CheckTail(ctx context.Context, by api.Caller, r api.ShardRef) (out ShardEnds, err error) {
	by = by.AsLookup()
	defer s.core.Complete(ctx, &err)
	out, err = s.checkTail(ctx, by, r)
	if s.core.ForgetDeleted(r.Stream, err) {
		out, err = s.checkTail(ctx, by, r)
	}
	return api.OrForward(s.core, by, out, err, func(leader Forwarder) (ShardEnds, error) { return leader.CheckTail(ctx, r) })
}

func (s Records) checkTail(ctx context.Context, by api.Caller, r api.ShardRef) (ShardEnds, error) {
	t, id, err := s.core.FindShard(ctx, by, access.Read, r)
	if err != nil {
		return ShardEnds{}, err
	}
	ends, err := s.broker.Ends(ctx, id)
	return shardEnds(&t, id, ends), t.Explain(err)
}

// TrimRequest deletes the records of a shard below an offset.
type TrimRequest struct {
	api.ShardRef
	Before  meta.Offset
	Confirm bool // Trim even if that removes unfinished jobs, or records that a feed has not copied.
}

// Trim moves a shard's start forward.
func (s Records) Trim(ctx context.Context, by api.Caller, r TrimRequest) (out ShardEnds, err error) {
	by = by.Unthrottled()
	defer s.core.Complete(ctx, &err)
	t, id, err := s.core.FindShard(ctx, by, access.Manage, r.ShardRef)
	if err != nil {
		return out, err
	}
	if err := api.ValidateOffset(r.Before); err != nil {
		return out, err
	}
	access.Note(ctx, "shard", id.Shard)
	access.Note(ctx, "before", r.Before)
	s.feeds.BeforeTrim(ctx, by, &t, id, r.Before)
	ends, err := s.trimIfConfirmed(ctx, &t, id, r)
	if err == nil && r.Before > 0 {
		err = s.saveTrim(ctx, id, r)
	}
	return api.OrForward(s.core, by, shardEnds(&t, id, ends), s.core.ExplainCommand(&t, err),
		func(leader Forwarder) (ShardEnds, error) { return leader.Trim(ctx, r) })
}
