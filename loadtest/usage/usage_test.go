package usage

import (
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/loadtest/driver"
)

func TestAProcessIsFollowedThroughARestart(t *testing.T) {
	var got track
	for second, s := range []state{{1, 10, 100, &Disk{Written: 50}}, {1, 12, 300, &Disk{Written: 70}}, {}, {2, 1, 200, &Disk{Written: 5}}} {
		got.observe(time.Duration(second)*time.Second, s)
	}
	for _, c := range []driver.Counters{{Fsyncs: 5}, {Fsyncs: 8}, {Started: time.Unix(1, 0), Fsyncs: 20}} {
		got.count(c)
	}
	want := Process{
		CPUSeconds: 3, MeanMemory: 200, PeakMemory: 300, Disk: &Disk{Written: 25}, Counted: &Counted{Fsyncs: 23},
		Samples: []Sample{{1, 2, 300}, {2, 0, 0}, {3, 1, 200}},
	}
	if diff := cmp.Diff(want, got.Process); diff != "" {
		t.Error(diff)
	}
}

func TestResident(t *testing.T) {
	if n, err := Resident(os.Getpid()); err != nil || n < 1<<20 {
		t.Errorf("this process has %d bytes: %v", n, err)
	}
	if _, err := Resident(0); err == nil {
		t.Error("no process has memory")
	}
}
