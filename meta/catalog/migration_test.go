package catalog

import (
	"reflect"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestGoldenRowsOfACopy(t *testing.T) {
	stream := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "orders"}, Incarnation: 7, Shards: 1}
	text := ""
	for _, stream.Config.Migration = range []MigrationConfig{
		{Source: "cluster", TopicID: "topic", Stopped: "truncated", Earlier: EarlierCompaction{DeleteRetention: time.Minute, Until: 9}},
		{Source: "cluster", Promoted: true, Ends: RecoveredOffsets{12}},
	} {
		if got, err := DecodeStream(EncodeStream(stream)); !reflect.DeepEqual(got, stream) || err != nil {
			t.Errorf("the row is %+v (error %v), want %+v", got, err, stream)
		}
		text += string(EncodeStream(stream)) + "\n"
	}
	shard := ShardRow{ID: stream.Shard(0), State: ShardFilling, Lineage: meta.NewLineage(1, 0), Copy: &ShardCopy{
		Next: 12, Start: 2, Parent: 3, Mark: 5, Records: 8, Bytes: 900, Overtaken: 2, SourceEpoch: 4, Complete: 1000,
		Segment: CopiedSegment{
			Key: "streams/key", Size: 400, CRC: 77, IndexAt: 300, IndexLen: 60, FirstLSN: 3, NextLSN: 5,
			FirstOffset: 6, NextOffset: 12, FirstTime: 500, LastTime: 600, FirstEpoch: 1, LastEpoch: 1,
		},
	}}
	value := encodeShard(shard)
	if got, err := decodeShard(kvstore.KeyValue{Key: shardKey(shard.ID), Value: value}); !reflect.DeepEqual(got, shard) || err != nil {
		t.Errorf("the row is %+v (error %v), want %+v", got, err, shard)
	}
	golden.File(t, 5, "migration.txt", []byte(text+string(value)+"\n"))
}

func TestACopyRemembersTheShortestDeleteRetention(t *testing.T) {
	compacted := func(d time.Duration) StreamConfig { return StreamConfig{Compact: true, DeleteRetention: d} }
	var earlier EarlierCompaction
	was := compacted(time.Hour)
	for i, step := range []struct {
		next StreamConfig
		want EarlierCompaction
	}{
		{compacted(time.Minute), EarlierCompaction{}},
		{compacted(time.Hour), EarlierCompaction{time.Minute, 1}},
		{compacted(time.Hour), EarlierCompaction{time.Minute, 1}},
		{StreamConfig{}, EarlierCompaction{time.Minute, 3}},
	} {
		if earlier = earlier.after(was, step.next, meta.Micros(i)); earlier != step.want {
			t.Errorf("after change %d: %+v, want %+v", i, earlier, step.want)
		}
		was = step.next
	}
}
