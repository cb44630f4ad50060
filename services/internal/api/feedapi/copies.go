package feedapi

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
)

// This file tells a purge where copies of its streams remain, and for how long.

const (
	// retentionSlack is how late retention may run.
	retentionSlack = time.Hour
	// erasedWithin is how long after a purge the bytes of its copies may stay in the feeds' shards.
	erasedWithin = 24 * time.Hour
)

// FeedsWithCopies returns the feeds that may hold copies of the records of any of some names in a namespace.
func (c Service) FeedsWithCopies(ctx context.Context, namespace string, names ...string) ([]catalog.StreamRow, error) {
	rows, err := c.catalog.Feeds().List(ctx, "") // A feed may have been undeleted into another namespace.
	return slices.DeleteFunc(rows, func(row catalog.StreamRow) bool {
		return !slices.Contains(row.SourceNamespaces(), namespace) || !slices.ContainsFunc(names, row.Config.Feed.MayHave)
	}), err
}

// CopiesGone returns the time by which some feeds have erased the copies of a stream that is purged now. Until the
// feature "safe-defaults" is finalized, only retention does so. The result is then 0 if a feed has no retention by
// age, or has a queue. It is also 0 while the clock is in doubt, because both then wait for an operator.
func (c Service) CopiesGone(ctx context.Context, feeds []catalog.StreamRow) (gone meta.Micros, _ error) {
	if _, verified := c.broker.Clock().EarliestTime(); !verified {
		return 0, nil
	}
	if len(feeds) > 0 && c.catalog.Enabled(catalog.FeatureSafeDefaults) {
		return c.broker.DueClock() + meta.Micros(erasedWithin.Microseconds()), nil
	}
	for _, listed := range feeds {
		row, err := c.catalog.Stream(ctx, listed.Name)
		if api.IsGone(err) {
			continue
		}
		if err != nil {
			return 0, err
		}
		st, err := c.core.Refresh(ctx, row)
		if err != nil {
			return 0, err
		}
		age := st.Effective.RetentionAge
		if age == 0 {
			return 0, nil
		}
		// Retention removes whole segments, and a merged one spans up to an eighth of the age.
		last := c.broker.DueClock() + meta.Micros((age + max(age/8, st.Effective.SegmentAge)).Microseconds())
		// Retention waits for a queue. If the catalog fails here, the purge must not.
		if hasQueue, err := c.broker.HasQueue(ctx, &row); hasQueue || err != nil {
			return 0, nil
		}
		gone = max(gone, last+meta.Micros(retentionSlack.Microseconds()))
	}
	return gone, nil
}
