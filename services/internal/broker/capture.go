package broker

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/archive"
)

// Captured is a shard as a snapshot has it: the row with which it goes on from the
// bucket. Err says why it may lack the newest records, or is a meta.ErrNotFound.
type Captured struct {
	Row catalog.ShardRow
	Err error
}

const (
	captures        = 16              // shards of which a broker waits at once for their archiving
	captureTimeout  = 2 * time.Minute // for one of them
	manifestTimeout = 5 * time.Second
)

// Capture has all archived that is committed now of shards that this broker leads, and
// says with which manifests they could go on. Answers stand in the order of ids.
func (b *Broker) Capture(ctx context.Context, ids []meta.ShardID) []Captured {
	out := make([]Captured, len(ids))
	var all errgroup.Group
	all.SetLimit(captures)
	for i, id := range ids {
		all.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, captureTimeout)
			defer cancel()
			out[i].Row, out[i].Err = b.captureOne(ctx, id)
			return nil
		})
	}
	_ = all.Wait() // each has its own error
	return out
}

func (b *Broker) captureOne(ctx context.Context, id meta.ShardID) (catalog.ShardRow, error) {
	row := catalog.ShardRow{ID: id, State: catalog.ShardCreated}
	s, err := b.shard(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return row, b.named(err)
	}
	committed, late := s.archive.Flush(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), manifestTimeout) // what is there already is worth having
	defer cancel()
	m, err := s.archive.ConfirmedManifest(ctx)
	if err = errors.Join(late, err); m == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		row.Lineage = s.row.Lineage
		return row, err
	}
	row = catalog.Asleep(id, m.Lineage, m.Epoch, archive.BaseOf(m))
	row.Committed = max(row.Committed, committed)
	return row, err
}
