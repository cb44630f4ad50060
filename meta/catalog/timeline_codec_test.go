package catalog

import (
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

var sampleTimeline = ShardTimeline{shardA, meta.Timeline{Lineage: 3<<32 + 1, Forks: []meta.Fork{
	{Lineage: 1 << 32, Next: 100, Mark: 41},
	{Lineage: 2 << 32, Next: 80, Discarded: true},
	{Lineage: 3 << 32, Next: 120, Kept: 125},
}}}

func TestGoldenTimeline(t *testing.T) {
	op := sampleTimeline.put()
	got, err := decodeTimeline(kvstore.KeyValue{Key: op.Key, Value: golden.File(t, 4, "timeline.json", op.Value)})
	if err != nil || !reflect.DeepEqual(got, sampleTimeline) {
		t.Errorf("timeline = %+v, %v; want %+v", got, err, sampleTimeline)
	}
}

func TestATimelineOfLevel3IsRead(t *testing.T) {
	const stored = `{"level":1,"lineage":12884901889,"cuts":[{"lineage":4294967296,"next":100},{"lineage":12884901888,"next":120}]}`
	want := []meta.Fork{{Lineage: 1 << 32, Next: 100}, {Lineage: 3 << 32, Next: 120}}
	got, err := decodeTimeline(kvstore.KeyValue{Key: cutsKey(shardA), Value: []byte(stored)})
	if err != nil || !slices.Equal(got.Forks, want) {
		t.Errorf("forks = %v, %v; want %v", got.Forks, err, want)
	}
}

func TestALongTimelineForgetsDiscardedBranchesFirst(t *testing.T) {
	long := ShardTimeline{shardA, meta.Timeline{Lineage: 100}}
	for l := range meta.Lineage(maxCuts + 2) {
		long.Forks = append(long.Forks, meta.Fork{Lineage: l + 1, Discarded: l == 10})
	}
	op, want := long.put(), slices.Concat(long.Forks[1:10], long.Forks[11:])
	if got, err := decodeTimeline(kvstore.KeyValue{Key: op.Key, Value: op.Value}); err != nil || !slices.Equal(got.Forks, want) {
		t.Errorf("forks = %v, %v; want %v", got.Forks, err, want)
	}
}
