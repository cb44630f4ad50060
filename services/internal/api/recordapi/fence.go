package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// FenceRequest sets the fence token of a shard, or of all shards of a stream.
type FenceRequest struct {
	api.ShardRef
	Token     string
	Strict    bool // Also refuse appends that carry no token.
	AllShards bool // Shard must then be 0.

	// Only brokers may set the fields below, to pass a fence on to added shards.
	Inspect        bool // Return the fence, and change nothing.
	OnlyIfUnfenced bool
}

// FenceResult says where the shard ended when the fence token took effect.
type FenceResult struct {
	Incarnation meta.Incarnation
	Lineage     meta.Lineage
	Tail        meta.Offset
	Shards      uint32 // The number of fenced shards, for [FenceRequest.AllShards]. The fields above are of shard 0.

	// The fence, for [FenceRequest.Inspect].
	Token  string
	Strict bool
}

// Fence sets a fence token.
func (s Records) Fence(ctx context.Context, by api.Caller, r FenceRequest) (out FenceResult, err error) {
	defer s.core.Complete(ctx, &err)
	inheriting := r.Inspect || r.OnlyIfUnfenced
	if inheriting {
		if err := s.core.RequireBroker(ctx, by); err != nil {
			return out, err
		}
	}
	t, id, err := s.core.FindShard(ctx, by, access.Manage, r.ShardRef)
	if err != nil {
		return out, err
	}
	if err := refuseFeed(&t.Stream); err != nil {
		return out, err
	}
	if inheriting {
		access.OnlyReads(ctx) // The log has the growth of which this is a step.
		return s.fenceShard(ctx, by, &t, r)
	}
	access.Note(ctx, "shard", id.Shard)
	access.Note(ctx, "strict", r.Strict)
	if r.AllShards {
		access.Note(ctx, "all_shards", true)
		return s.fenceAll(ctx, by, &t, r)
	}
	if err := s.passFenceOn(ctx, &t.Stream); err != nil { // Otherwise the older fence could follow this one.
		return out, err
	}
	return s.fenceShard(ctx, by, &t, r)
}

// fenceAll fences every shard, including those that are added meanwhile. A shard that is added after the last look at
// the catalog inherits the new fence from shard 0.
func (s Records) fenceAll(ctx context.Context, by api.Caller, t *api.Target, r FenceRequest) (FenceResult, error) {
	if r.Shard != 0 {
		return FenceResult{}, meta.Invalidf("the request names shard %d and all shards: set only one of them", r.Shard)
	}
	r.AllShards, r.Stream = false, t.Ref()
	var results []FenceResult
	for len(results) < int(t.Shards) {
		if err := s.passFenceOn(ctx, &t.Stream); err != nil {
			return FenceResult{}, api.OutcomeUnknown(err)
		}
		more, err := api.InParallel(int(t.Shards)-len(results), func(i int) (FenceResult, error) {
			one := r
			one.Shard = uint32(len(results) + i)
			return s.fenceShard(ctx, by.Uncharged(), t, one)
		})
		if err != nil {
			return FenceResult{}, partlyFenced(t, err)
		}
		results = append(results, more...)
		t.StreamRow = s.newestRow(ctx, t.StreamRow)
	}
	out := results[0]
	out.Shards = uint32(len(results))
	return out, nil
}

// partlyFenced marks the error of one shard if others may have been fenced.
func partlyFenced(t *api.Target, err error) error {
	if t.Shards == 1 || api.Classify(err).Class == api.ClassInvalid {
		return err
	}
	return api.OutcomeUnknown(err)
}

// newestRow returns the row as the catalog has it now. A fence works without the catalog, which no stream gains
// shards without, so the given row stays if the catalog does not answer.
func (s Records) newestRow(ctx context.Context, known catalog.StreamRow) catalog.StreamRow {
	ctx, cancel := context.WithTimeout(ctx, api.CompleteTimeout)
	defer cancel()
	row, err := s.catalog.Stream(ctx, known.Name)
	if err != nil {
		return known
	}
	if row.Incarnation != known.Incarnation {
		return known
	}
	return row
}

// fenceShard runs a request for one shard, here or on its leader.
func (s Records) fenceShard(ctx context.Context, by api.Caller, t *api.Target, r FenceRequest) (FenceResult, error) {
	out, err := s.fenceHere(ctx, t.Shard(r.Shard), r)
	return api.OrForward(s.core, by, out, s.core.ExplainCommand(t, err),
		func(leader Forwarder) (FenceResult, error) { return leader.Fence(ctx, r) })
}

func (s Records) fenceHere(ctx context.Context, id meta.ShardID, r FenceRequest) (FenceResult, error) {
	if r.Inspect {
		token, strict, err := s.broker.FenceOf(ctx, id)
		return FenceResult{Token: token, Strict: strict}, err
	}
	if r.OnlyIfUnfenced {
		return FenceResult{}, s.broker.InheritFence(ctx, id, r.Token, r.Strict)
	}
	ends, err := s.broker.Fence(ctx, id, r.Token, r.Strict)
	if err != nil {
		return FenceResult{}, err
	}
	s.core.SaveOccasional(ctx, id)
	return FenceResult{Incarnation: id.Incarnation, Lineage: ends.Lineage, Tail: ends.Tail}, nil
}
