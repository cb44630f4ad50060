package catalog

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func TestGoldenRowWithUnfencedShards(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 4, Config: StreamConfig{UnfencedFrom: 2}}
	if got, err := DecodeStream(EncodeStream(row)); got != row || err != nil {
		t.Errorf("the row is %+v (error %v), want %+v", got, err, row)
	}
	if missing := (Export{Streams: []StreamRow{row}}).featuresOfNames(); !slices.Contains(missing, FeatureSafeDefaults) {
		t.Errorf("an import of the row needs the features %v, want %s among them", missing, FeatureSafeDefaults)
	}
	golden.File(t, 6, "unfenced-shards.json", EncodeStream(row))
}
