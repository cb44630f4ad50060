package catalog_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// The index by broker, read page by page, says what the shards' own rows say. Ids
// that begin with another's do not get into each other's way.
func TestHeldIsWhatTheRowsSay(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		c := setUp(t, kv, catalog.Options{})
		if ids, err := c.Shards().Holders(t.Context()); err != nil || len(ids) != 0 {
			t.Fatalf("nobody holds anything: %v, %v", ids, err)
		}
		want := map[meta.BrokerID][]catalog.ShardRow{}
		sets := [][]string{{"b", "b-1"}, {"b-1", "b.1", "b1"}, {"b1", "b"}, {"c"}, {"b"}}
		for i, set := range sets {
			row := grant(t, c, create(t, c, fmt.Sprintf("s%d", i)), set...)
			for _, m := range row.Members {
				want[m.Broker] = append(want[m.Broker], row)
			}
		}
		create(t, c, "nobody-holds-this")

		ids, err := c.Shards().Holders(t.Context())
		if err != nil || !slices.Equal(slices.Sorted(slices.Values(ids)), []meta.BrokerID{"b", "b-1", "b.1", "b1", "c"}) {
			t.Errorf("holders %v, %v", ids, err)
		}
		for _, id := range ids {
			var got []catalog.ShardRow
			var after *meta.ShardID
			for more := true; more; {
				var page []catalog.ShardRow
				if page, more, err = c.Shards().Held(t.Context(), id, after, 2); err != nil {
					t.Fatal(err)
				}
				got = append(got, page...)
				after = &got[len(got)-1].ID
			}
			if d := cmp.Diff(want[id], got); d != "" {
				t.Errorf("%s: %s", id, d)
			}
		}
	})
}
