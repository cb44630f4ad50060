package catalog

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestOnlyAnEmptyShardOfAnExportMayLackItsLineage(t *testing.T) {
	base := Base{Through: 4, Lineage: meta.NewLineage(1, 0), Mark: 5, Next: 2}
	for name, c := range map[string]struct {
		row  ShardRow
		want error
	}{
		"empty":        {ShardRow{ID: shardA, State: ShardCreated}, nil},
		"filling":      {ShardRow{ID: shardA, State: ShardFilling}, meta.ErrCorrupt},
		"with entries": {ShardRow{ID: shardA, State: ShardCreated, Committed: 1}, meta.ErrCorrupt},
		"with a base":  {ShardRow{ID: shardA, State: ShardCreated, Base: base}, meta.ErrCorrupt},
		"hibernating":  {Asleep(shardA, 0, 1, base), meta.ErrCorrupt},
	} {
		e := sampleExport()
		e.Shards = []ShardRow{c.row}
		if _, err := DecodeExport(e.Encode()); !errors.Is(err, c.want) {
			t.Errorf("%s, in an export: error = %v, want %v", name, err, c.want)
		}
		_, err := decodeShard(kvstore.KeyValue{Key: shardKey(shardA), Value: encodeShard(c.row)})
		if !errors.Is(err, meta.ErrCorrupt) {
			t.Errorf("%s, in the catalog: error = %v, want %v", name, err, meta.ErrCorrupt)
		}
	}
}
