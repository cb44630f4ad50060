package outdated

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/tiering"
)

// parallelShards is how many shards are compared at once.
const parallelShards = 32

// Options are what [CheckLog] needs. All fields are required.
type Options struct {
	Catalog *catalog.Catalog
	Store   *tiering.Store
	Logger  *slog.Logger
}

// Position is the lineage and the epoch that a replica or an archive mark has reached.
type Position struct {
	Lineage meta.Lineage // Zero in a replica that has joined none.
	Epoch   meta.Epoch
}

// aheadOf reports whether the row lacks the grant of the position's epoch. An earlier lineage has been given up.
func (p Position) aheadOf(row catalog.ShardRow) bool {
	givenUp := p.Lineage != 0 && p.Lineage < row.Lineage
	return !givenUp && p.Epoch > row.Epoch
}

// Log describes the log of a starting broker.
type Log struct {
	Self     meta.Member
	Replicas map[meta.ShardID]Position
	// Assigned are the rows that name the broker. They save reading each row by itself.
	Assigned []catalog.ShardRow
}

// check is one call of [CheckLog].
type check struct {
	Options
	Log
	setback catalog.Setback
}

// CheckLog returns an [ErrCatalog] if the log or another broker proves that the catalog is outdated.
// If the catalog was recovered from one member, it stops the affected shards instead, and returns the
// revision of that recovery.
func CheckLog(ctx context.Context, o Options, log Log) (recovered meta.Revision, _ error) {
	setback, err := readSetback(ctx, o.Catalog)
	if err != nil {
		return 0, err
	}
	c := check{Options: o, Log: log, setback: setback}
	if err := c.compareRecovered(ctx); err != nil {
		return 0, fmt.Errorf("a start after `varve cluster member alone` must compare the catalog with the bucket: %w; start again when the bucket is reachable", err)
	}
	return setback.Recovered, c.compareReplicas(ctx)
}

func (c check) compareReplicas(ctx context.Context) error {
	granted := make(map[meta.ShardID]meta.Epoch, len(c.Assigned))
	for _, row := range c.Assigned {
		granted[row.ID] = row.Epoch
	}
	shards, ctx := errgroup.WithContext(ctx)
	shards.SetLimit(parallelShards)
	for id, replica := range c.Replicas {
		if replica.Epoch > granted[id] {
			shards.Go(func() error { return c.compareReplica(ctx, id, replica) })
		}
	}
	return shards.Wait()
}

func (c check) compareReplica(ctx context.Context, id meta.ShardID, replica Position) error {
	if c.setback.Recovered != 0 {
		return c.stopShard(ctx, id, replica, replica.aheadOf)
	}
	row, err := c.Catalog.Shard(ctx, id)
	if err != nil {
		return unlessUnknown(err)
	}
	if !replica.aheadOf(row) {
		return nil
	}
	proof := fmt.Sprintf("the log of broker %s has epoch %d of shard %s, and the catalog only epoch %d", c.Self.Broker, replica.Epoch, id, row.Epoch)
	return condemn(ctx, c.Catalog, proof, "")
}

// stopShard takes a shard offline if its current row has lost changes.
func (c check) stopShard(ctx context.Context, id meta.ShardID, reached Position, lostChanges func(catalog.ShardRow) bool) error {
	for {
		row, err := c.Catalog.Shard(ctx, id)
		if err != nil {
			return unlessUnknown(err)
		}
		if !lostChanges(row) {
			return nil
		}
		err = c.Catalog.Shards().Stop(ctx, row, c.Self, reached.Lineage, reached.Epoch)
		if errors.Is(err, meta.ErrConflict) {
			continue // Another broker has written the row, which may have settled the matter.
		}
		if err != nil {
			return unlessUnknown(err)
		}
		c.Logger.Warn("the recovered catalog lacks changes of a shard, which is offline until you run `varve shard abandon` with this broker's name among those in --broker", "shard", id.String())
		return nil
	}
}

// unlessUnknown drops an error that says that a shard has no readable row. No broker can serve such a shard.
func unlessUnknown(err error) error {
	if errors.Is(err, paged.ErrDamagedPage) {
		return err
	}
	if errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted) || errors.Is(err, meta.ErrCorrupt) {
		return nil
	}
	return err
}
