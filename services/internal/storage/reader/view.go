package reader

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// ViewTTL is how long a view is used. It bounds how long a detached cursor can still read
	// a stream after it was deleted.
	ViewTTL = 5 * time.Second
	// maxViews bounds the cache. A manifest takes up to 300 KiB.
	maxViews = 256
)

// view is a shard as the catalog and the bucket describe it, without its leader.
type view struct {
	lineage     meta.Lineage
	hibernating bool
	closed      bool // The manifest has the last record that the shard will ever have.
	// manifest is the newest manifest of the lineage, without the replica's state. It is nil if
	// nothing is archived, or if this broker can lead the shard alone.
	manifest     *tiering.Manifest
	transactions *participant.State
}

// view returns a shard's view, from the cache if possible.
func (s *Service) view(ctx context.Context, id meta.ShardID) (*view, error) {
	if v, ok := s.views.Get(id); ok {
		return v, nil
	}
	row, err := s.opts.Catalog.Shard(ctx, id)
	if err != nil {
		s.views.Delete(id)
		return nil, err
	}
	v := &view{lineage: row.Lineage, hibernating: row.State == catalog.ShardHibernating}
	switch {
	case v.hibernating:
		v.manifest, err = s.opts.Store.LoadManifest(ctx, id, baseManifest(row))
		if errors.Is(err, bucket.ErrArchived) { // Waking the shard would need the same manifest.
			err = meta.Errorf(tiering.ErrUnreadable, "%w", err)
		}
	case row.State == catalog.ShardServed && !s.opts.Host.LeadsAlone(row):
		v.manifest, err = s.opts.Host.NewestManifest(ctx, row)
	}
	if err != nil {
		return nil, err
	}
	if v.manifest != nil {
		if v.transactions, err = s.opts.Host.Transactions(v.manifest); err != nil {
			return nil, err
		}
		v.closed = s.opts.Host.Closed(v.manifest)
		slim := *v.manifest
		slim.State, slim.Row = nil, nil
		v.manifest = &slim
	}
	s.views.Put(id, v)
	return v, nil
}

// reloadView bypasses the cache when a detached cursor finds an object missing. The object may
// have been merged or trimmed, or the stream may have been deleted.
func (c *Cursor) reloadView(ctx context.Context) (*tiering.Manifest, error) {
	c.service.views.Delete(c.id)
	v, err := c.service.view(ctx, c.id)
	if err != nil {
		return nil, err
	}
	c.view.Store(v)
	return v.manifest, nil
}

// stillHibernating reports whether a detached cursor's manifest has all records of the shard.
// It asks the catalog, because the shard may have been woken and appended to a moment ago.
func (c *Cursor) stillHibernating(ctx context.Context) bool {
	if !c.view.Load().hibernating {
		return false
	}
	row, err := c.service.opts.Catalog.Shard(ctx, c.id)
	return err == nil && row.State == catalog.ShardHibernating && baseManifest(row) == c.archive.Load().Manifest().ID()
}

// KnownStart returns a shard's first offset if this broker leads it, or has the manifest with which it hibernates.
func (s *Service) KnownStart(ctx context.Context, id meta.ShardID) (meta.Offset, bool) {
	if replica := s.opts.Host.Replica(id); replica != nil && replica.Serving() {
		return replica.State().Start, true
	}
	v, ok := s.views.Get(id)
	if !ok || !v.hibernating {
		return 0, false
	}
	row, err := s.opts.Catalog.Shard(ctx, id)
	return v.manifest.StartOffset, err == nil && row.State == catalog.ShardHibernating && baseManifest(row) == v.manifest.ID()
}

func baseManifest(row catalog.ShardRow) tiering.ManifestID {
	return tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}
}
