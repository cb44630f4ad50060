package run

import (
	"testing"
	"time"
)

func TestHeadroomFollowsAllocation(t *testing.T) {
	for _, c := range []struct {
		live, before uint64 // MiB
		lasted       time.Duration
		want         uint64
	}{
		{8, 0, 0, 8},
		{8, 8, 0, 16},
		{8, 64, collectEvery, 64},
		{8, 64, 2 * collectEvery, 32},
		{8, 256, time.Minute, 8},
		{8, 200, time.Millisecond, 256},
		{1024, 1024, time.Millisecond, 1024},
	} {
		if got := headroom(c.live<<20, c.before<<20, 0, c.lasted) >> 20; got != c.want {
			t.Errorf("%+v: %d MiB", c, got)
		}
	}
}

func TestACostlyCollectionGetsMoreHeadroom(t *testing.T) {
	for lasted, want := range map[time.Duration]uint64{10 * time.Second: 600, 10 * time.Minute: 300} {
		if got := headroom(300<<20, 400<<20, 300<<20, lasted) >> 20; got != want {
			t.Errorf("after a cycle of %v the headroom is %d MiB, want %d", lasted, got, want)
		}
	}
}

// Two thousand HTTP writers give a collection about 48 MiB to look through, and allocate about 100 MiB a second.
func TestManyConnectionsGetLittleHeadroom(t *testing.T) {
	const scanned, perSecond = 48 << 20, 100 << 20
	got := uint64(scanned)
	for range 10 {
		got = headroom(scanned, got, scanned, time.Duration(got)*time.Second/perSecond)
	}
	if got > 64<<20 {
		t.Errorf("the headroom settles at %d MiB, want at most 64", got>>20)
	}
}
