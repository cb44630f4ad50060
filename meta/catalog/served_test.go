package catalog_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
)

func TestEachServedYieldsEveryShardWithReplicasOnce(t *testing.T) {
	for _, every := range []int{2, 50} { // With few such shards, it changes to the index.
		c := setUp(t, memkv.New(memkv.Options{}), catalog.Options{})
		var got, want []meta.ShardID
		for i := range 1200 {
			if s := create(t, c, fmt.Sprintf("s%04d", i)); i%every == 0 {
				want = append(want, grant(t, c, s, []string{"a", "b", "c", "d"}[i/every%2:]...).ID)
			}
		}
		for row, err := range c.Shards().EachServed(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, row.ID)
		}
		if slices.SortFunc(got, meta.ShardID.Compare); !slices.Equal(got, want) {
			t.Errorf("with one in %d served: got %d shards, want the %d that were granted", every, len(got), len(want))
		}
	}
}
