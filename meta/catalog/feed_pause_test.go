package catalog

import (
	"reflect"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func TestGoldenRowOfAPausedFeedWithACreator(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 2}
	row.Config.Feed = FeedConfig{Patterns: FeedPatterns{"c*"}, Since: 10, Creator: "root.team", Paused: true}
	if got, err := DecodeStream(golden.File(t, 6, "feed-paused.json", EncodeStream(row))); !reflect.DeepEqual(got, row) || err != nil {
		t.Errorf("the row is %+v (error %v), want %+v", got, err, row)
	}
}
