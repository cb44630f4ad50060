package health

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// rowsPerLookup is about how many rows of a listing cost as much as one that is read alone.
const rowsPerLookup = 100

// rowsToJudge returns the rows of the shards that may be unhealthy, and the number of the other shards.
// If the census finds every replica on a working broker, those are only the shards that were reported.
func (m *Monitor) rowsToJudge(ctx context.Context, e *evidence) (_ iter.Seq2[catalog.ShardRow, error], others int, _ error) {
	placements, err := m.opts.Broker.Census().Placements(ctx)
	if err != nil {
		return nil, 0, err
	}
	for _, p := range placements {
		if len(e.judge(p.Row).Reasons) > 0 {
			return m.opts.Catalog.Shards().EachServed(ctx), 0, nil
		}
		others += p.Shards
	}
	reported := slices.Collect(maps.Keys(e.damaged))
	for _, w := range e.brokers {
		reported = slices.AppendSeq(reported, maps.Keys(w.report.Shards))
	}
	if len(reported)*rowsPerLookup > others {
		return m.opts.Catalog.Shards().EachServed(ctx), 0, nil
	}
	slices.SortFunc(reported, meta.ShardID.Compare)
	var rows []catalog.ShardRow
	for _, id := range slices.Compact(reported) {
		row, err := m.opts.Catalog.Shard(catalog.Recent(ctx), id)
		if err == nil && row.State == catalog.ShardServed {
			rows = append(rows, row)
		} else if err != nil && !errors.Is(err, meta.ErrNotFound) {
			return nil, 0, err
		}
	}
	return func(yield func(catalog.ShardRow, error) bool) {
		for _, row := range rows {
			if !yield(row, nil) {
				return
			}
		}
	}, others - len(rows), nil
}
