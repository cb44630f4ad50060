package cli

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestShardsAreRepairedTogetherAndBeforeObjects(t *testing.T) {
	const shards = repairsAtOnce - 1
	var items, reported []*sdk.Damage
	for range shards {
		items = append(items, &sdk.Damage{Subject: &varvev1.Damage_Shard{Shard: new(varvev1.ShardName)}})
	}
	items = append(items, &sdk.Damage{Subject: &varvev1.Damage_Object{Object: "pack"}})
	var begun sync.WaitGroup
	begun.Add(shards)
	var ended atomic.Int32
	failure := errors.New("the first repair failed")
	err := repairItems(items, func(d *sdk.Damage) (*sdk.Repaired, error) {
		defer ended.Add(1)
		n := ended.Load()
		if d.GetShard() == nil && n != shards+2 {
			t.Errorf("the object was given up after %d repairs, want %d and two repeats", n, shards)
		} else if n == 0 {
			begun.Done()
			begun.Wait()
		}
		if d == items[0] || d == items[1] && n == 0 {
			return nil, failure
		}
		return new(sdk.Repaired), nil
	}, func(d *sdk.Damage, _ *sdk.Repaired) error {
		reported = append(reported, d)
		return nil
	})
	if !errors.Is(err, failure) || !slices.Equal(reported, items[1:]) {
		t.Errorf("error %v after %d reports, want the failure and the other %d items in order", err, len(reported), shards)
	}
}
