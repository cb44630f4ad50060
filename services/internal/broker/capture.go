package broker

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// Captured is a shard as a snapshot has it: the row with which it goes on from the
// bucket. Err says why it may lack the newest records, or is a meta.ErrNotFound.
type Captured struct {
	Row catalog.ShardRow
	Err error
}

const (
	captures       = 16              // shards of which a broker waits at once for their archiving
	captureTimeout = 2 * time.Minute // for one of them
	captureLook    = 200 * time.Millisecond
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
	committed, late := s.flush(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewTimeout) // what is there already is worth having
	defer cancel()
	m, err := s.confirmedManifest(ctx, s.placement())
	if err = errors.Join(late, err); m == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		row.Lineage = s.row.Lineage
		return row, err
	}
	row = catalog.Asleep(id, m.Lineage, m.Epoch, baseOf(m))
	row.Committed = max(row.Committed, committed)
	return row, err
}

// baseOf is what a shard goes on from that has nothing but a manifest.
func baseOf(m *tiering.Manifest) catalog.Base {
	return catalog.Base{Through: m.ArchivedEnd - 1, Lineage: m.Lineage, Mark: m.Mark, Next: m.NextOffset}
}

// flush waits until what is committed now lies in the bucket, as far as it is worth a
// manifest.
func (s *shard) flush(ctx context.Context) (committed meta.LSN, err error) {
	tick := time.NewTicker(captureLook)
	defer tick.Stop()
	s.mu.Lock()
	committed = s.seen.LSN
	s.mu.Unlock()
	for {
		s.mu.Lock()
		v, gone := s.durable.View(), s.gone
		done := v.Droppable > committed || s.tier.dirty == 0 && !s.tier.busy && !owes(&v)
		if !done && gone == nil {
			s.want(committed)
		}
		moved := s.changes()
		s.mu.Unlock()
		if done || gone != nil {
			return committed, gone
		}
		select {
		case <-moved:
		case <-tick.C:
		case <-ctx.Done():
			return committed, meta.Errorf(meta.ErrUnavailable, "shard %s: its newest records did not reach the bucket in time", s.id)
		}
	}
}
