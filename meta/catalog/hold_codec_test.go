package catalog

import (
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestGoldenHolds(t *testing.T) {
	for name, want := range map[string]Hold{
		"hold-retention.json": {Shard: shardA, Holder: Holder{Queue: "workers"}, Retention: RetentionOf(StreamConfig{RetentionAge: time.Hour})},
		"hold-expiry.json":    {Shard: shardA, Holder: Holder{Feed: "app/all"}, Until: 1_800_000_000_000_000},
	} {
		op := want.put()
		got, err := decodeHold(kvstore.KeyValue{Key: op.Key, Value: golden.File(t, 6, name, op.Value)})
		if err != nil || got != want {
			t.Errorf("%s = %+v, %v; want %+v", name, got, err, want)
		}
	}
}
