package catalog

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func TestGoldenRowWithGrowths(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 6}
	row.Config.Growths = row.Config.Growths.with(2, 1000).with(3, 2000)
	golden.File(t, 6, "growths.json", EncodeStream(row))
	decoded, err := DecodeStream(EncodeStream(row))
	if err != nil {
		t.Fatal(err)
	}
	want := []Growth{{Time: 1000, Shards: 2, Grown: 3}, {Time: 2000, Shards: 3, Grown: 6}}
	if got := decoded.Growths(); !slices.Equal(got, want) {
		t.Errorf("growths = %+v, want %+v", got, want)
	}
	decoded.Shards = 3
	if got := decoded.Growths(); !slices.Equal(got, want[:1]) {
		t.Errorf("growths of a stream that was restored with 3 shards = %+v, want %+v", got, want[:1])
	}
}

func TestGoldenDeletedCopy(t *testing.T) {
	golden.File(t, 6, "deleted-copy.json", putRow(dirDeletedCopies+"app/s", deletedCopy{Incarnation: 5, Promoted: true}).Value)
}
