package meta_test

import (
	"math"
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestLeaderEpochNeverDecreases(t *testing.T) {
	last := meta.LeaderEpoch(0)
	for _, generation := range []uint32{1, 2, 255, 256, 257, math.MaxUint32} {
		epoch := meta.Epoch(0) // Only a restore takes the epoch back.
		for _, counter := range []uint32{0, 1, 2046, 2047, 2048, math.MaxUint32} {
			for _, step := range []meta.Epoch{0, 1, 1000} {
				epoch += step
				lineage := meta.NewLineage(generation, counter)
				got := meta.LeaderEpochOf(lineage, epoch)
				if got < last {
					t.Fatalf("leader epoch of generation %d, counter %d, epoch %d = %d, want at least %d", generation, counter, epoch, got, last)
				}
				if fits := generation <= 256 && counter <= 2047; fits && got.Lineage() != lineage {
					t.Fatalf("lineage of leader epoch %d = %x, want %x", got, got.Lineage(), lineage)
				}
				last = got
			}
		}
	}
}

func TestLeaderEpochOfTheFirstLineageIsTheEpoch(t *testing.T) {
	for epoch, want := range map[meta.Epoch]meta.LeaderEpoch{0: 0, 7: 7, 4095: 4095, 4096: 4095, math.MaxUint64: 4095} {
		if got := meta.LeaderEpochOf(meta.NewLineage(1, 0), epoch); got != want {
			t.Errorf("leader epoch of epoch %d = %d, want %d", epoch, got, want)
		}
	}
}
