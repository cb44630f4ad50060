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

func TestOnlyTheFuzzersOwnDeadlineIsRetried(t *testing.T) {
	for output, want := range map[string]bool{
		"fuzz: elapsed: 5s\n--- FAIL: FuzzA (5.25s)\n    context deadline exceeded\nFAIL\nexit status 1\n":                   true,
		"--- FAIL: FuzzA (5.25s)\n    --- FAIL: FuzzA (0.00s)\n        a_test.go:9: context deadline exceeded\nFAIL\n":       false,
		"--- FAIL: FuzzA (5.25s)\n    context deadline exceeded\n    Failing input written to testdata/fuzz/FuzzA/1\nFAIL\n": false,
		"--- FAIL: TestA (5.25s)\n    context deadline exceeded\nFAIL\n":                                                     false,
	} {
		if got := fuzzerDeadline.MatchString(output); got != want {
			t.Errorf("retried is %v, want %v, for:\n%s", got, want, output)
		}
	}
}
