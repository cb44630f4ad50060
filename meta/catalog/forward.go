package catalog

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// These methods remain until their callers use the handles.

// Controller is [Elections.Controller].
func (c *Catalog) Controller(ctx context.Context) (meta.BrokerID, error) {
	return c.Elections().Controller(ctx)
}

// GarbageNotes is [Garbage.Notes].
func (c *Catalog) GarbageNotes(ctx context.Context) ([]GarbageNote, error) {
	return c.Garbage().Notes(ctx)
}

// RestartAudit is [Garbage.RestartAudit].
func (c *Catalog) RestartAudit(ctx context.Context) error {
	return c.Garbage().RestartAudit(ctx)
}

// Register is [Brokers.Register].
func (c *Catalog) Register(ctx context.Context, row BrokerRow, ttl time.Duration) (*Session, error) {
	return c.BrokersHandle().Register(ctx, row, ttl)
}

// Brokers is [Brokers.List].
func (c *Catalog) Brokers(ctx context.Context) ([]BrokerRow, error) {
	return c.BrokersHandle().List(ctx)
}

// Filled is [Shards.Filled].
func (c *Catalog) Filled(ctx context.Context, row ShardRow, lineage meta.Lineage, epoch meta.Epoch, base Base) (ShardRow, error) {
	return c.Shards().Filled(ctx, row, lineage, epoch, base)
}

// Purges is [Purges.List].
func (c *Catalog) Purges(ctx context.Context, after Purge, limit int) (all []Purge, _ error) {
	for page, err := range c.PurgesHandle().Pages(ctx, "") {
		if err != nil {
			return nil, err
		}
		for _, row := range page {
			all = append(all, row.Purge)
		}
	}
	return all, nil
}

// PurgeChecks is [Purges.Checks].
func (c *Catalog) PurgeChecks(ctx context.Context) (all []PurgeRow, _ error) {
	for page, err := range c.PurgesHandle().CheckPages(ctx) {
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
	}
	return all, nil
}

// Create is [Streams.Create].
func (c *Catalog) Create(ctx context.Context, want CreateStream) (row StreamRow, created bool, err error) {
	return c.Streams().Create(ctx, want)
}

// UpdateStream is [Streams.Update].
func (c *Catalog) UpdateStream(ctx context.Context, n meta.StreamName, cfg StreamConfig, at meta.Revision) (StreamRow, error) {
	return c.Streams().Update(ctx, n, cfg, at)
}
