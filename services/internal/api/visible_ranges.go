package api

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/access"
)

// VisibleRanges returns the parts of a range that the caller may describe. They are sorted and do not overlap.
// A list that reads only these says nothing about other names.
func VisibleRanges(ctx context.Context, c *Core, by Caller, within catalog.NameRange) ([]catalog.NameRange, error) {
	targets, all, err := c.Authority.Visible(ctx, by.Principal)
	if err != nil {
		return nil, err
	}
	if all {
		return []catalog.NameRange{within}, nil
	}
	var ranges []catalog.NameRange
	for _, t := range targets {
		r := catalog.NameRange{Namespace: t.Namespace, Prefix: t.Name, Exact: t.Extent == access.OneStream}
		if r.Contains(within) {
			return []catalog.NameRange{within}, nil
		}
		if within.Contains(r) {
			ranges = append(ranges, r)
		}
	}
	slices.SortFunc(ranges, catalog.NameRange.Compare)
	var disjoint []catalog.NameRange
	for _, r := range ranges {
		if len(disjoint) == 0 || !disjoint[len(disjoint)-1].Contains(r) {
			disjoint = append(disjoint, r)
		}
	}
	return disjoint, nil
}
