package migrateapi

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/ingest"
)

type (
	// End is a partition of the source as it is at the promotion.
	End = ingest.End
	// Position is the position of a group in a partition.
	Position = replica.CopiedPosition
)

// PromoteRequest describes the source of a copy, which has stopped changing.
type PromoteRequest struct {
	Stream api.StreamRef
	Ends   []End // One for each shard.
	DryRun bool
}

// Promote ends a copy, stores the positions of groups, and lets clients use the stream. If an earlier call has ended the
// copy, it ignores the ends and only finishes that call's work.
func (s Copies) Promote(ctx context.Context, by api.Caller, r PromoteRequest) (Copy, error) {
	name, want, err := s.authorizeCopy(ctx, by, r.Stream)
	if err != nil {
		return Copy{}, err
	}
	if err := s.authorizeGroups(ctx, by, name, r.Ends); err != nil {
		return Copy{}, err
	}
	c, err := s.read(ctx, name, want)
	if err != nil {
		return Copy{}, err
	}
	if !c.Stream.Config.Migration.Promoted {
		if err := ingest.CheckEnds(c.StreamShards, r.Ends); err != nil {
			return Copy{}, err
		}
	}
	if r.DryRun || c.State() == Promoted {
		access.OnlyReads(ctx)
		return c, nil
	}
	access.Changes(ctx, name.String())
	want = c.Stream.Incarnation
	if c.State() == Copying {
		if err := s.ingest.Promote(ctx, c.StreamShards, r.Ends); err != nil {
			return Copy{}, err
		}
		if c, err = s.read(ctx, name, want); err != nil {
			return Copy{}, api.OutcomeUnknown(err)
		}
	}
	if c.State() == Promoting {
		if err := s.ingest.Open(ctx, c.StreamShards); err != nil {
			return Copy{}, api.OutcomeUnknown(err)
		}
	}
	s.core.Broker.Streams().Forget(name)
	return s.read(ctx, name, want)
}

// authorizeGroups lets a caller store the positions of the groups in ends. It needs the same rights as a commit. The
// check of the names is not enough, because a token with a group scope can issue a JWT that has neither that scope nor consume.
func (s Copies) authorizeGroups(ctx context.Context, by api.Caller, stream meta.StreamName, ends []End) error {
	if !slices.ContainsFunc(ends, func(end End) bool { return len(end.Positions) > 0 }) {
		return nil
	}
	if err := s.core.Authorize(ctx, by, access.Action{Verb: access.Consume, Namespace: stream.Namespace, Stream: stream.Name}); err != nil {
		return err
	}
	for _, end := range ends {
		for _, position := range end.Positions {
			if err := s.core.AuthorizeGroup(ctx, by, stream.Namespace, position.Group); err != nil {
				return err
			}
		}
	}
	return nil
}
