package catalog

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func changed(t *testing.T, f FeedConfig, at meta.Micros, patterns ...string) FeedConfig {
	t.Helper()
	f, err := f.withPatterns(PatternChange{Patterns: patterns, Since: at, CopiedTo: at})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestNameIsCopiedSinceItLastBeganToMatch(t *testing.T) {
	f := FeedConfig{Patterns: FeedPatterns{"chat/*", "mail/*", "old/*"}, Since: 10}
	f = changed(t, changed(t, f, 20, "c*"), 30, "c*", "mail/*")
	for name, want := range map[string]meta.Micros{"chat/a": 10, "call/a": 20, "mail/a": 30} {
		if got := f.SinceFor(name); got != want {
			t.Errorf("%s is copied since %d, want %d", name, got, want)
		}
	}
	if !f.MayHave("old/a") || f.MayHave("never/a") {
		t.Errorf("the feed %+v may have old/a: %t, and never/a: %t", f, f.MayHave("old/a"), f.MayHave("never/a"))
	}
}

func TestOldestPatternsAreDroppedOnceTheirRecordsAreCopied(t *testing.T) {
	f, long := FeedConfig{Patterns: FeedPatterns{"first"}, Since: 1}, strings.Repeat("x", 240)
	for at := meta.Micros(2); !f.Truncated; at++ {
		patterns := []string{fmt.Sprint(long, at)}
		_, behind := f.withPatterns(PatternChange{Patterns: patterns, Since: at, CopiedTo: 1})
		if f = changed(t, f, at, patterns...); errors.Is(behind, meta.ErrUnavailable) != f.Truncated {
			t.Fatalf("change %d of a feed that is behind returns %v; one that is not drops patterns: %t", at, behind, f.Truncated)
		}
	}
	if len(f.Earlier.String()) > maxEarlier || f.Since < 2 || !f.MayHave("first") {
		t.Errorf("the feed has %d bytes of patterns and copies since %d, and may have its first source: %t", len(f.Earlier.String()), f.Since, f.MayHave("first"))
	}
}

func TestGoldenRowsOfFeedSources(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 2}
	text := ""
	for _, row.Config = range []StreamConfig{
		{Feed: FeedConfig{Patterns: FeedPatterns{"c*"}, Since: 10, Earlier: EarlierPatterns{{20, FeedPatterns{"chat/*", "mail/*"}}}, Truncated: true}},
		{Feed: FeedConfig{Patterns: FeedPatterns{"c*"}, Since: 10, Undeleted: true, Origins: FeedOrigins{"first", "second"}}},
		{Recovered: RecoveredOffsets{7, 9}},
	} {
		if got, err := DecodeStream(EncodeStream(row)); !reflect.DeepEqual(got, row) || err != nil {
			t.Errorf("the row is %+v (error %v), want %+v", got, err, row)
		}
		text += string(EncodeStream(row)) + "\n"
	}
	if r := row.Config.Recovered; r.Of(1) != 9 || r.Of(2) != 0 {
		t.Errorf("the recovered offsets of shards 1 and 2 are %d and %d, want 9 and 0", r.Of(1), r.Of(2))
	}
	text += string(encode(recoveryWire[FeedPurges]{feedSourceLevel, FeedPurges{1, 2, 3, 4, 5}})) + "\n"
	golden.File(t, 5, "feed-sources.txt", []byte(text))
}

func TestGoldenExportWithPurges(t *testing.T) {
	purged := []meta.Tombstone{{Stream: meta.StreamName{Namespace: "app", Name: "chat/ada"}, Through: 7}}
	encoded := Export{Cluster: Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: 5}, Tombstones: purged, Purged: purged}.Encode()
	golden.File(t, 5, "export-purges.bin", encoded)
	if e, err := DecodeExport(encoded); err != nil || !slices.Equal(e.Purged, purged) {
		t.Errorf("the export has the purges %v (error %v), want %v", e.Purged, err, purged)
	}
}
