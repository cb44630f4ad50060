package main

import (
	"slices"
	"testing"
	"time"
)

func TestParseList(t *testing.T) {
	got := parseList("?   \tm/none\t[no test files]\nFuzzA\nFuzzB\nok  \tm/x\t0.1s\nok  \tm/y\t0.1s\nFuzzC\nok  \tm/z\t0.2s\n")
	if want := []fuzzTest{{"m/x", "FuzzA"}, {"m/x", "FuzzB"}, {"m/z", "FuzzC"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAShortSoakHasEveryStep(t *testing.T) {
	full, short := steps(nil, time.Second, 1, false), steps(nil, time.Second, 1, true)
	if len(full) != len(short) {
		t.Fatalf("a short soak has %d steps, want %d", len(short), len(full))
	}
	for arg, less := range reduced {
		if i := slices.Index(slices.Concat(full...), arg); i < 0 || slices.Concat(short...)[i] != less {
			t.Errorf("no step has %s in a full soak and %s in a short one", arg, less)
		}
	}
}
