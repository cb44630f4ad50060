package sim

import (
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/services/internal/replica"
)

// mostSeeds is within how many runs a broken rule must show.
const mostSeeds = 3000

// near are seeds that caught twins which take a long search. They are looked at first;
// after a change of the core they may be past, and the search finds others.
var near = map[string]uint64{
	"CountStrangers": 45, "BestByLSN": 76, "BaseOverwrites": 56, "LowerEpochs": 209, "IgnoreInstance": 69, "IgnoreBoot": 38, "ForgetStranger": 165,
	"LevelAtMark": 137, "ReplacePair": 19,
}

// rare are twins that take thousands of runs: only the long form searches for them.
var rare = map[string]string{
	"VectorTooEarly": "a copy with a longer tail stays behind only for the rest of that epoch, which is seldom the last",
	"CountLeaving":   "a member leaves and comes back, and its broker hears of the first only when the leader counts on it again",
}

// unseen are the twins that random lives don't catch, and why. Each has a directed
// script in the core's own tests.
var unseen = map[string]string{
	"MarkUnadopted":    "a right leader sends commit marks only to copies whose log is a part of its own",
	"PromiseUnwritten": "a copy loses power between its answer and the sync, and then meets the leader of before ahead of the one that it promised",
	"TrustCursor":      "a copy is lost between its acknowledgement and the leader's own sync, and no other has the entry",
	"LateAnswers":      "as TrustCursor, with a promise of the lost copy that is still under way",
	"AssumeForgotten":  "the simulated producers use the strict rules",
}

// Each rule of the core is needed: switched off, a run breaks.
func TestSimCatchesTwins(t *testing.T) {
	all := reflect.TypeFor[replica.Twins]()
	for i := range all.NumField() {
		name := all.Field(i).Name
		var off replica.Twins
		reflect.ValueOf(&off).Elem().Field(i).SetBool(true)
		why := map[uint64]string{}
		run := func(seed uint64) bool {
			_, err := Run(Options{Seed: seed, Twins: off})
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				why[seed], _, _ = strings.Cut(err.Error(), "\n")
			}
			return err != nil
		}
		if reason, ok := unseen[name]; ok {
			if seed := sweep(1, 20, run); seed != 0 {
				t.Errorf("%s is caught by seed %d: take it off the list of those that are not: %s", name, seed, why[seed])
			}
			t.Logf("%-17s not caught: %s", name, reason)
			continue
		}
		seed := near[name]
		if seed == 0 || !run(seed) {
			if reason, ok := rare[name]; ok && *seeds <= mostSeeds {
				t.Logf("%-17s not searched for: %s", name, reason)
				continue
			}
			seed = sweep(1, max(mostSeeds, *seeds), run)
		}
		if seed == 0 {
			t.Errorf("%s is not caught by seeds 1 to %d", name, max(mostSeeds, *seeds))
			continue
		}
		t.Logf("%-17s seed %4d: %s", name, seed, why[seed])
	}
	for name := range unseen {
		if _, ok := all.FieldByName(name); !ok {
			t.Errorf("there is no twin %s", name)
		}
	}
}
