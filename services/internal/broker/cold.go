package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// manifest is the newest written manifest of the shard that this broker knows, or
// that the bucket has; nil when there is none. One that was known when this broker led,
// or read, is not enough once another leader had the log drop more than it names.
func (s *shard) manifest(ctx context.Context) (*tiering.Manifest, error) {
	s.mu.Lock()
	m, droppable := s.tier.manifest, s.seen.Droppable
	s.mu.Unlock()
	if m != nil && m.ArchivedEnd >= droppable {
		return m, nil
	}
	return s.refetch(ctx)
}

// refetch looks for the newest manifest in the bucket: at the first cold read, and
// when an object that a manifest names is gone.
func (s *shard) refetch(ctx context.Context) (*tiering.Manifest, error) {
	s.mu.Lock()
	lineage, row := s.durable.Lineage(), s.row
	s.mu.Unlock()
	if lineage == 0 {
		lineage = row.Lineage
	}
	m, err := s.b.newestManifest(ctx, s.id, lineage, manifestID(row.Base))
	if err != nil || m == nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return nil, s.gone
	}
	if old := s.tier.manifest; old != nil && (old.Lineage > m.Lineage || old.Lineage == m.Lineage && old.Mark > m.Mark) {
		return old, nil
	}
	s.tier.manifest = m
	return m, nil
}

// openCold returns the reader over the bucket, on the newest manifest known; nil
// when nothing is archived.
func (r *led) openCold(ctx context.Context) (*tiering.Reader, error) {
	m, err := r.s.manifest(ctx)
	if err != nil || m == nil {
		return nil, err
	}
	switch {
	case r.cold == nil:
		r.cold = r.s.b.opts.Store.NewReader(m, r.s.refetch)
	case r.cold.Manifest() != m:
		r.cold.Update(m)
	}
	return r.cold, nil
}

// coldRead reads from the bucket. No entries and no error: nothing archived lies
// there; the log has it.
func (r *led) coldRead(ctx context.Context, from meta.Offset, most int) ([]entry.Entry, error) {
	var p tiering.Page
	cold, err := r.openCold(ctx)
	if err == nil && cold != nil {
		p, err = cold.Read(ctx, from, most)
	}
	if suggestsLoss(err) || err == nil && len(p.Entries) == 0 && r.s.isArchived(from) {
		return nil, withLoss(err, r.s.confirmLoss(ctx, from))
	}
	return p.Entries, err
}

// isArchived reports whether the log says that the record at an offset is archived.
func (s *shard) isArchived(offset meta.Offset) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return offset < s.durable.View().Archived
}

// base is what a copy begins with that has nothing from which the shard's log goes on: the
// row's base, or, once later manifests took the place of that one, the newest.
func (b *Broker) base(ctx context.Context, row catalog.ShardRow) (*replica.Base, error) {
	m, err := b.opts.Store.LoadManifest(ctx, row.ID, manifestID(row.Base))
	if err == nil {
		return &replica.Base{Lineage: row.Lineage, LSN: row.Base.Through, Mark: row.Base.Mark, State: m.State}, nil
	}
	if !errors.Is(err, bucket.ErrNotExist) {
		return nil, err
	}
	later, looked := b.newest(ctx, row)
	if looked != nil && !errors.Is(looked, bucket.ErrNotExist) {
		return nil, looked
	}
	// A manifest that is older than the base would hand out its offsets a second time.
	if later == nil || later.Lineage != row.Lineage || precedes(later.ID(), manifestID(row.Base)) {
		return nil, withLoss(err, b.confirmLoss(ctx, row.ID, suspicion{}))
	}
	return &replica.Base{Lineage: row.Lineage, LSN: later.ArchivedEnd - 1, State: later.State}, nil // the log has its mark
}
