package streamapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// GrowStreamRequest adds shards to a stream.
type GrowStreamRequest struct {
	Stream   api.StreamRef
	Shards   uint32 // The new total.
	DryRun   bool   // Check the request, and change nothing.
	MoveKeys bool   // See [catalog.GrowStream].
}

// Grow adds empty shards to a stream. It succeeds without a change if the stream has that number
// of shards already.
func (s Streams) Grow(ctx context.Context, by api.Caller, r GrowStreamRequest) (_ api.Stream, err error) {
	defer s.core.Complete(ctx, &err)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Manage, r.Stream)
	if err != nil {
		return api.Stream{}, err
	}
	access.Note(ctx, "shards", r.Shards)
	access.Note(ctx, "dry_run", r.DryRun)
	if err := s.queues.RefuseOrderedQueues(ctx, n, r.Shards); err != nil {
		return api.Stream{}, api.NameDeleted(n, want, err)
	}
	row, err := s.catalog.Streams().Grow(ctx, catalog.GrowStream{Name: n, Incarnation: want, Shards: r.Shards, DryRun: r.DryRun, MoveKeys: r.MoveKeys})
	if err != nil {
		s.core.Quotas.Tenant(n.Namespace).Refused(err)
		return api.Stream{}, api.NameDeleted(n, want, err)
	}
	if !r.DryRun {
		defer s.core.Save(ctx, &err, nil)
		row = s.inheritFence(ctx, row)
	}
	return s.core.Refresh(ctx, row)
}

// inheritTimeout bounds the time for which a growth waits for the leaders of the shards.
const inheritTimeout = 10 * time.Second

// inheritFence returns the newest row. A failure leaves the work to the first append to an added shard.
func (s Streams) inheritFence(ctx context.Context, row catalog.StreamRow) catalog.StreamRow {
	limit := inheritTimeout
	if deadline, ok := ctx.Deadline(); ok { // The shards are added, and the client must still learn that.
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	row, err := s.records.InheritFence(ctx, row)
	if err != nil {
		s.core.Logger.Info("added shards get the fence of shard 0 with their first append", "stream", row.Name.String(), "error", err)
	}
	return row
}
