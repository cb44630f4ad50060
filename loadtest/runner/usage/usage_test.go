package usage

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

func TestAProcessIsFollowedThroughARestart(t *testing.T) {
	var got track
	for second, s := range []state{{1, 10, 100, &Disk{Written: 50}, 0}, {1, 12, 300, &Disk{Written: 70}, 0}, {}, {2, 1, 200, &Disk{Written: 5}, 0}} {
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

// Where the kernel does not permit counting, there must be a reason and no figure.
func TestFsyncsOfOldAndNewThreadsAreCounted(t *testing.T) {
	const threads = 40
	dir := t.TempDir()
	file, err := os.CreateTemp(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var f fsyncs
	var g errgroup.Group
	for range threads {
		f.follow(driver.Process{PID: os.Getpid(), Dir: dir})
		g.Go(func() error {
			runtime.LockOSThread() // the thread ends with the goroutine
			return file.Sync()
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	switch n, why := f.stop(); {
	case (n == nil) == (why == ""):
		t.Errorf("count %v, and reason %q", n, why)
	case n == nil:
		t.Log("not counted:", why)
	case *n != threads:
		t.Errorf("counted %d of %d", *n, threads)
	}
}

func TestFsyncsThatCannotBeCountedAreNotZero(t *testing.T) {
	var f fsyncs
	f.follow(driver.Process{PID: os.Getpid(), Dir: "/proc"})
	if n, why := f.stop(); n != nil || why == "" {
		t.Errorf("count %v, and reason %q", n, why)
	}
}
