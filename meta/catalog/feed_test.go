package catalog

import (
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestFeedPatterns(t *testing.T) {
	for _, c := range []struct{ patterns, matched, others string }{
		{"chat", "chat", "cha chats chat/1 x/chat Chat"},
		{"*", "a a/b/c", ""},
		{"chat/*", "chat/1 chat/1/2", "chat chats/1 x/chat/1"},
		{"chat*", "chat chats chat/1", "cha"},
		{"*/out", "a/out a/out/out", "out a/out/b"},
		{"a*a", "aa aba", "a ab"},
		{"a**b", "ab axb", "a abx"},
		{"*ab*ba", "abba xabxba ababa", "aba baab"},
		{"a*b*c*", "abc acbc abcx", "acb"},
		{"a.b", "a.b", "axb"},
		{"a,b/*", "a b/1", "b a/1"},
		{"", "", "a"},
	} {
		for want, names := range map[bool]string{true: c.matched, false: c.others} {
			for name := range strings.FieldsSeq(names) {
				if got := (FeedConfig{Patterns: strings.Split(c.patterns, ",")}).Matches(name); got != want {
					t.Errorf("%q matches %q = %v, want %v", c.patterns, name, got, want)
				}
			}
		}
	}
}

// A comma would add a pattern for which no right was checked.
func TestFeedPatternsThatAreRefused(t *testing.T) {
	for _, pattern := range []string{"", "chat/a,*", "chat/?", "chat/../*", "/*", "a b"} {
		if err := (FeedPatterns{pattern}).Validate(); err == nil {
			t.Errorf("the pattern %q is accepted, want an error", pattern)
		}
	}
}

var sampleFeed = StreamRow{
	Name: meta.StreamName{Namespace: "app", Name: "feeds/all"}, Incarnation: 5, Shards: 4, Created: 1_800_000_120_000_000, Request: "r",
	Config: StreamConfig{Feed: FeedConfig{Patterns: FeedPatterns{"chat/*", "log"}, OmitValues: true, Since: 1_800_000_000_000_000, Undeleted: true}},
}

// goldenFeedRow returns a row as a golden file has it, with its key on the first line.
func goldenFeedRow(t *testing.T, name string, op kvstore.Op) kvstore.KeyValue {
	key, value, _ := strings.Cut(string(golden.File(t, 4, name, append([]byte(op.Key+"\n"), op.Value...))), "\n")
	return kvstore.KeyValue{Key: key, Value: []byte(value)}
}

func TestGoldenFeed(t *testing.T) {
	if got, err := DecodeStream(goldenFeedRow(t, "feed.txt", indexFeed(sampleFeed, false)[0]).Value); err != nil || !reflect.DeepEqual(got, sampleFeed) {
		t.Errorf("feed = %+v, %v; want %+v", got, err, sampleFeed)
	}
}

func TestGoldenFeedBacklog(t *testing.T) {
	for name, want := range map[string]FeedBacklog{
		"feed-backlog.txt":     {Feed: sampleFeed.Shard(3), Source: shardA, Oldest: sampleFeed.Created, Lineage: 1 << 32, Next: 7, Tail: 9, Floor: meta.MaxOffset},
		"feed-backlog-any.txt": {Feed: sampleFeed.Shard(0)},
	} {
		if got, err := decodeFeedBacklog(goldenFeedRow(t, name, want.put())); err != nil || got != want {
			t.Errorf("%s = %+v, %v; want %+v", name, got, err, want)
		}
	}
}
