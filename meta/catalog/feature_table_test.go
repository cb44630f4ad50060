package catalog

import "testing"

// A released program accepts a bucket by its format level, so a released level gains no feature.
func TestANewFeatureNeedsANewFormatLevel(t *testing.T) {
	const releasedLevel = 5
	released := map[string]uint16{
		"compaction": 2, "group-state": 2, "http-streams": 2, "internal-streams": 2, "kafka": 2,
		"many-shards": 2, "quotas": 2, "shared-objects": 2, "versioned-peers": 2, "wide-names": 2,
		"queue-options": 3, "recovery": 3, "stream-options": 3, "transactions": 3,
		"deleted-names": 4, "feeds": 4, "history": 4, "mixed-groups": 4, "push": 4, "queue-jobs": 4, "steady-load": 4,
		"feed-sources": 5, "group-scopes": 5, "job-ids": 5, "migration": 5, "paged-catalog": 5, "push-headers": 5,
		"queue-filters": 5, "queue-index": 5, "topic-settings": 5,
	}
	known := KnownFeatures()
	for name, want := range released {
		if known[name] != want {
			t.Errorf("released feature %s has format level %d, want %d", name, known[name], want)
		}
	}
	for name, level := range known {
		if released[name] == 0 && level != releasedLevel+1 {
			t.Errorf("new feature %s has format level %d, want %d: the levels below are released",
				name, level, releasedLevel+1)
		}
	}
}
