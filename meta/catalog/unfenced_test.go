package catalog

import (
	"reflect"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func TestGoldenRowWithUnfencedShards(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 4, Config: StreamConfig{UnfencedFrom: 2}}
	if got, err := DecodeStream(EncodeStream(row)); !reflect.DeepEqual(got, row) || err != nil {
		t.Errorf("the row is %+v (error %v), want %+v", got, err, row)
	}
	if !needsSafeDefaults(row) {
		t.Errorf("an import of the row does not need feature %s", FeatureSafeDefaults)
	}
	golden.File(t, 6, "unfenced-shards.json", EncodeStream(row))
}
