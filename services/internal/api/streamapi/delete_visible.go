package streamapi

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
)

// hiddenCopyPrefix begins the placeholder for an undeleted copy that the caller may not list. No name begins like that.
const hiddenCopyPrefix = "?"

// keepVisible removes the feeds that the caller may not list, because the purge covers those. An undeleted copy keeps its
// records, so such a copy gets a placeholder instead. That is the same on every page, so a client counts the copy once.
func (s Streams) keepVisible(ctx context.Context, by api.Caller, feeds, copies *[]string) error {
	visibleFeeds, _, err := s.splitByVisibility(ctx, by, *feeds)
	if err != nil {
		return err
	}
	shown, hidden, err := s.splitByVisibility(ctx, by, *copies)
	if err != nil {
		return err
	}
	for _, name := range hidden {
		// The added words keep the placeholder from matching the stream's pseudonym in the metrics.
		shown = append(shown, hiddenCopyPrefix+s.core.Authority.Pseudonym("undeleted copy "+name))
	}
	slices.Sort(shown) // The position of a placeholder must say nothing about the name.
	*feeds = visibleFeeds
	*copies = shown
	return nil
}

// splitByVisibility divides full names into those that the caller may list, and the others.
func (s Streams) splitByVisibility(ctx context.Context, by api.Caller, names []string) (visible, hidden []string, _ error) {
	for _, full := range names {
		namespace, name, _ := strings.Cut(full, "/")
		ranges, err := api.VisibleRanges(ctx, s.core, by, catalog.NameRange{Namespace: namespace, Prefix: name, Exact: true})
		if err != nil {
			return nil, nil, err
		}
		if len(ranges) > 0 {
			visible = append(visible, full)
		} else {
			hidden = append(hidden, full)
		}
	}
	return visible, hidden, nil
}
