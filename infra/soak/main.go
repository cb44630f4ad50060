package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

func main() {
	long := flag.Duration("fuzz", time.Minute, "how long each fuzz test runs")
	count := flag.Int("count", 20, "how often each test runs")
	flag.Parse()
	var summary []string
	failed := false
	run := func(args ...string) {
		fmt.Println("go", strings.Join(args, " "))
		command := exec.Command("go", args...)
		command.Stdout, command.Stderr = os.Stdout, os.Stderr
		began, result := time.Now(), "ok"
		if err := command.Run(); err != nil {
			fmt.Fprintln(os.Stderr, "soak:", err)
			failed, result = true, "FAILED"
		}
		summary = append(summary, fmt.Sprintf("%-6s %9s  go %s", result, time.Since(began).Round(time.Second), strings.Join(args, " ")))
	}
	tests, err := fuzzTests()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
	for _, t := range tests {
		run("test", "-run=^$", "-fuzz=^"+t.name+"$", "-fuzztime="+long.String(), t.pkg)
	}
	for _, args := range inFull {
		run(append([]string{"test", "-count=1", "-timeout=10h", "-v"}, args...)...)
	}
	for _, workload := range []string{"mixed", "many-streams", "cold-scan", "faults"} {
		run("run", "./loadtest", workload)
	}
	// With several processors, the race detector can crash in a synctest bubble (https://go.dev/issue/78156).
	for _, mode := range [][]string{{"test", "-race", "-cpu=1"}, {"test"}} {
		run(append(mode, "-tags=system", "-shuffle=on", fmt.Sprintf("-count=%d", *count), "-timeout=10h", "./...")...)
	}
	run("-C", "loadtest/peers", "test", "-tags=system", "-count=1", "-timeout=2h", "-v", "./race", "-whole")
	fmt.Printf("\n%s\n", strings.Join(summary, "\n"))
	if failed {
		os.Exit(1)
	}
}

// inFull are the tests that have a long form: what to run, where, and the flag that
// asks for it.
var inFull = [][]string{
	{"-run=^TestW[23]_", "./wal", "-whole"},
	{"-run=Walk", "./services/internal/broker", "-cluster-walks=100", "-node-walks=100"},
	{"-run=^TestExplore", "./services/internal/replica/explore", "-reach=2"},
	{"-run=^TestExplore", "./tiering/pack/plan", "-long"},
	{"-run=^TestIdleStreams", "./services/internal/cli", "-streams=1000000"},
	{"-run=^TestPollingWakesNoTopic", "./services/internal/kafka", "-polled-topics=10000"},
	{"-run=^TestSim", "./services/internal/replica/sim", "-seeds=100000"},
}

type fuzzTest struct{ pkg, name string }

// fuzzTests asks go test for the fuzz tests of every package.
func fuzzTests() ([]fuzzTest, error) {
	out, err := exec.Command("go", "test", "-list=^Fuzz", "./...").Output()
	if err != nil {
		return nil, fmt.Errorf("go test -list: %w", err)
	}
	return parseList(string(out)), nil
}

// parseList reads the output of go test -list: names, then a line "ok PACKAGE".
func parseList(text string) []fuzzTest {
	var all []fuzzTest
	var names []string
	for _, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 1 && strings.HasPrefix(fields[0], "Fuzz"):
			names = append(names, fields[0])
		case len(fields) > 1:
			for _, name := range names {
				all = append(all, fuzzTest{fields[1], name})
			}
			names = nil
		}
	}
	return all
}
