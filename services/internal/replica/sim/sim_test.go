package sim

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/services/internal/replica"
)

var (
	firstSeed = flag.Uint64("first-seed", 1, "the first seed that the simulator runs")
	seeds     = flag.Uint64("seeds", 300, "how many seeds the simulator runs")
	keepGoing = flag.Bool("keep-going", false, "run the remaining seeds after one has failed")
	without   = flag.String("twin", "", "the field of replica.Twins that TestSimReplay sets")
	logTo     = flag.String("log", "", "where TestSimReplay writes all that happened in the run of the first seed")
)

// A run keeps a few megabytes alive, so by default the collector would run all the time.
func TestMain(m *testing.M) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(1000)
	}
	os.Exit(m.Run())
}

// Random lives of a cluster. A failing seed says how to see what happened in it.
// Rows: C1, C2, C3, C4, C8, N1, N3, N4, N10, D5, D6, D10, E3, E14, E17, E22, E23, E24, E26, E27, E28, E31, E33, T2, T3, T6, T12, T13, T14, W12
func TestSim(t *testing.T) {
	var sum Report
	sweep(*firstSeed, *seeds, func(seed uint64) bool {
		r, err := Run(Options{Seed: seed})
		mu.Lock()
		defer mu.Unlock()
		if sum.Add(r); sum.Runs%1000 == 0 {
			t.Logf("%d runs so far", sum.Runs)
		}
		if err != nil {
			t.Errorf("seed %d: %v\nto see the run: go test ./services/internal/replica/sim -count=1 -run=TestSimReplay -first-seed=%d -log=$PWD/run.txt", seed, err, seed)
		}
		return err != nil && !*keepGoing
	})
	t.Logf("seeds %d to %d: %+v", *firstSeed, *firstSeed+uint64(sum.Runs)-1, sum)
	if n := sum.Runs; n >= 100 && (sum.Commits < 200*n || sum.Acked < 200*n || sum.Epochs < 5*n || sum.Crashes < 5*n || sum.Moved < n || sum.FollowerReads < 200*n || sum.Slept < n/10) {
		t.Errorf("too little happened: the model is stuck")
	}
}

var mu sync.Mutex

// sweep runs seeds on two processors, in order as far as that goes, and returns the
// lowest for which run reports true, or 0. Those above it may not be run.
func sweep(first, n uint64, run func(seed uint64) bool) uint64 {
	var next, found atomic.Uint64
	next.Store(first)
	found.Store(first + n)
	var g sync.WaitGroup
	for range 2 {
		g.Go(func() {
			for seed := next.Add(1) - 1; seed < found.Load(); seed = next.Add(1) - 1 {
				if run(seed) {
					for at := found.Load(); seed < at && !found.CompareAndSwap(at, seed); at = found.Load() {
					}
				}
			}
		})
	}
	g.Wait()
	if at := found.Load(); at < first+n {
		return at
	}
	return 0
}

// The same seed twice gives the same log, byte for byte. With -first-seed and -log it is
// how a run is looked at.
func TestSimReplay(t *testing.T) {
	var logs [2]bytes.Buffer
	var off replica.Twins
	if *without != "" {
		reflect.ValueOf(&off).Elem().FieldByName(*without).SetBool(true)
	}
	for i := range logs {
		r, err := Run(Options{Seed: *firstSeed, Log: &logs[i], Twins: off})
		fmt.Fprintf(&logs[i], "%+v\n%v\n", r, err)
	}
	log := logs[0].Bytes()
	if !bytes.Equal(log, logs[1].Bytes()) {
		t.Errorf("two runs of seed %d differ", *firstSeed)
	}
	if *logTo != "" {
		if err := os.WriteFile(*logTo, log, 0o600); err != nil {
			t.Fatal(err)
		}
	} else if len(log) < 100_000 {
		t.Errorf("the log has %d bytes only", len(log))
	}
}
