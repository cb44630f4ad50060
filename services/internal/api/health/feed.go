package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/feature/feed"
)

const (
	maxFeedLag = time.Minute // A feed that is further behind is a problem.
	namedFeeds = 10          // A report names this many feeds for each finding.
)

// judgeFeeds describes the feeds that are behind, and those that have missed records. The latter is no problem,
// because it also happens when an application purges a stream right after its last append.
func judgeFeeds(reports []feed.Report) (behind, missed []string) {
	for _, r := range reports {
		if r.Lag.Age > maxFeedLag {
			text := fmt.Sprintf("feed %s is behind, and its oldest uncopied record is %s old", r.Feed, unit.RoundDuration(r.Lag.Age))
			if r.Lag.Error != "" {
				text += ": " + r.Lag.Error
			}
			behind = append(behind, text)
		}
		if m := r.Missed; m.Deleted+m.Removed > 0 {
			missed = append(missed, fmt.Sprintf("feed %s has recently missed %s of deleted sources, and %d trimmed or compacted; last from %s",
				r.Feed, unit.Count(m.Deleted, "record"), m.Removed, m.Source))
		}
	}
	return firstFeeds(behind, "are behind"), firstFeeds(missed, "have missed records")
}

func firstFeeds(lines []string, finding string) []string {
	slices.Sort(lines)
	if len(lines) <= namedFeeds {
		return lines
	}
	return append(lines[:namedFeeds], fmt.Sprintf("%d feeds in all %s", len(lines), finding))
}
