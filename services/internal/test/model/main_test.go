package model

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

var (
	firstSeed    = flag.Uint64("seed", 1, "seed of the first history; 0 takes a new one from the clock")
	seeds        = flag.Uint64("seeds", 1, "number of histories to run in memory")
	steps        = flag.Int("steps", 60, "steps of a history in memory")
	processSeeds = flag.Uint64("process-seeds", 0, "number of histories to run on three processes and MinIO")
	processSteps = flag.Int("process-steps", 40, "steps of a history on processes")
	shortenFor   = flag.Duration("shorten", time.Minute, "longest time to spend on shortening a failed history")
	show         = flag.Bool("show", false, "also print the histories that pass")
)

func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(400)
	if *firstSeed == 0 {
		*firstSeed = uint64(time.Now().UnixMilli())
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": accessKey, "AWS_SECRET_ACCESS_KEY": secretKey, "AWS_SESSION_TOKEN": "",
		"AWS_EC2_METADATA_DISABLED": "true",
	} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	m.Run()
	for name, message := range failures.Range {
		fmt.Printf("%s failed: %s\n", name, message)
	}
}

// failures has the message of each failed history. It is repeated at the end, behind the brokers' logs.
var failures sync.Map

type player func(*testing.T, history) *outcome

func TestModel(t *testing.T) {
	// Processes depend on real time, so they do not run beside the histories in memory.
	t.Run("processes", func(t *testing.T) {
		playAll(t, *processSeeds, *processSteps, playOnProcesses, "-seeds=0 -process-seeds=1 -process-steps")
	})
	t.Run("memory", func(t *testing.T) {
		called := playAll(t, *seeds, *steps, playInMemory, "-process-seeds=0 -seeds=1 -steps")
		if int(*seeds)**steps >= 3000 && !t.Failed() { // That many steps contain even the rarest request.
			checkCoverage(t, func(request string) bool { return len(called[request]) > 0 })
			checkSituations(t, called)
			logRare(t, called)
		}
	})
}

// playAll runs several histories at a time, and returns the seeds that made each type of request or reached each situation.
func playAll(t *testing.T, count uint64, length int, play player, flags string) map[string][]uint64 {
	var (
		mu      sync.Mutex
		called  = map[string][]uint64{}
		workers errgroup.Group
	)
	workers.SetLimit(runtime.GOMAXPROCS(0))
	for i := range count {
		h := generate(*firstSeed+i, length)
		workers.Go(func() error {
			t.Run(fmt.Sprint("seed=", h.seed), func(t *testing.T) {
				result := play(t, h)
				if result.failure != nil {
					failures.Store(t.Name(), result.failure.message)
					t.Errorf("%s\nRun it again with: make test-model ARGS='-seed=%d %s=%d'", result.failure.message, h.seed, flags, length)
					t.Logf("shortened history:\n%v", shortened(t, h, result, play))
				} else if *show {
					t.Logf("history:\n%v", result)
				}
				mu.Lock()
				defer mu.Unlock()
				for what := range result.called {
					called[what] = append(called[what], h.seed)
				}
			})
			return nil
		})
	}
	_ = workers.Wait() // The subtests report the failures.
	return called
}

// shortened returns the outcome of the shortest part of a history that was found to fail in the same way.
func shortened(t *testing.T, h history, best *outcome, play player) *outcome {
	shorten(best.steps, *shortenFor, func(steps []step) bool {
		h.steps = steps
		result := play(t, h)
		if result.failure == nil || result.failure.kind != best.failure.kind {
			return false
		}
		best = result
		return true
	})
	return best
}
