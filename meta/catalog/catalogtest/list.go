package catalogtest

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// OpenPurges returns the purges that are not finished, in the order of their keys.
func OpenPurges(ctx context.Context, c *catalog.Catalog) ([]catalog.PurgeRow, error) {
	return collect(c.Purges().Pages(ctx, ""))
}

// PurgeChecks returns the finished purges that are still to be checked.
func PurgeChecks(ctx context.Context, c *catalog.Catalog) ([]catalog.PurgeRow, error) {
	return collect(c.Purges().CheckPages(ctx))
}

// PackPurges returns the notes of the deleted incarnations that packs may hold.
func PackPurges(ctx context.Context, c *catalog.Catalog) ([]catalog.PackPurge, error) {
	return collect(c.PackPurges().Pages(ctx))
}

func collect[Row any](pages iter.Seq2[[]Row, error]) (rows []Row, _ error) {
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		rows = append(rows, page...)
	}
	return rows, nil
}

// Load counts the shards that a broker leads, and those of which it holds a replica.
func Load(ctx context.Context, c *catalog.Catalog, broker meta.BrokerID) (leads, holds int, _ error) {
	for row, err := range c.Shards().EachHeld(ctx, broker) {
		if err != nil {
			return 0, 0, err
		}
		holds++
		if row.Leader.Broker == broker {
			leads++
		}
	}
	return leads, holds, nil
}
