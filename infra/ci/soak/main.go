package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

func main() {
	long := flag.Duration("fuzz", time.Minute, "how long each fuzz test runs")
	count := flag.Int("count", 20, "how often each test runs")
	short := flag.Bool("short", false, "reduce the long forms that take hours")
	flag.Parse()
	tests, err := fuzzTests()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
	var summary []string
	failed := false
	for _, args := range steps(tests, *long, *count, *short) {
		began, result := time.Now(), "ok"
		output, err := run(args)
		if err != nil && fuzzerDeadline.Match(output) {
			_, err = run(args)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "soak:", err)
			failed, result = true, "FAILED"
		}
		summary = append(summary, fmt.Sprintf("%-6s %9s  go %s", result, time.Since(began).Round(time.Second), strings.Join(args, " ")))
	}
	fmt.Printf("\n%s\n", strings.Join(summary, "\n"))
	if failed {
		os.Exit(1)
	}
}

// fuzzerDeadline matches the output of a fuzzer that found no failing input, but reported the end of
// its own time as a failure. Go 1.26 sometimes does that (https://go.dev/issue/75804).
var fuzzerDeadline = regexp.MustCompile(`(?m)^--- FAIL: Fuzz\w* \(.*\)\n    context deadline exceeded\nFAIL$`)

// run runs the go command, and both prints and returns its standard output.
func run(args []string) ([]byte, error) {
	fmt.Println("go", strings.Join(args, " "))
	var output bytes.Buffer
	command := exec.Command("go", args...)
	command.Stdout, command.Stderr = io.MultiWriter(os.Stdout, &output), os.Stderr
	err := command.Run()
	return output.Bytes(), err
}

// steps returns the arguments of the go command for each step of a soak.
func steps(tests []fuzzTest, long time.Duration, count int, short bool) (all [][]string) {
	for _, t := range tests {
		all = append(all, []string{"test", "-run=^$", "-fuzz=^" + t.name + "$", "-fuzztime=" + long.String(), t.pkg})
	}
	for _, args := range inFull {
		args = append([]string{"test", "-count=1", "-timeout=10h", "-v"}, args...)
		for i, arg := range args {
			if less, ok := reduced[arg]; ok && short {
				args[i] = less
			}
		}
		all = append(all, args)
	}
	for _, workload := range []string{"mixed", "many-streams", "cold-scan", "faults"} {
		all = append(all, []string{"run", "./loadtest", workload})
	}
	overload := []string{"run", "./loadtest/chaos", "-only=overload"}
	if short {
		overload = append(overload, "-overload=30s")
	}
	all = append(all, overload)
	times := fmt.Sprintf("-count=%d", count)
	return append(all,
		[]string{"run", "./infra/ci/testrun", "-shuffle", times, "-timeout=10h"},
		[]string{"run", "./infra/ci/testrun", "-race", "-full", "-shuffle", times, "-timeout=10h"},
		[]string{"run", "./infra/ci/testrun", "-system", "-jobs=2", "-shuffle", times, "-timeout=10h"},
		[]string{"run", "./infra/ci/testrun", "-tags=minio,versity", "-shuffle", times, "-timeout=10h"},
		[]string{"run", "./infra/ci/testrun", "-tags=minio,versity", "-race", "-full", "-shuffle", times, "-timeout=10h"},
		[]string{"test", "-tags=deploy,system,soak", "-count=1", "-timeout=2h", "-v", "-run=^TestKubelet$", "./infra/deploy"},
		// The tag soak selects the tests of other vendors' drivers.
		[]string{"-C", "loadtest/peers", "test", "-tags=system,soak", "-count=1", "-timeout=2h", "-p=1", "./..."},
		[]string{"-C", "loadtest/peers", "test", "-tags=system,soak", "-count=1", "-timeout=2h", "-v", "./race", "-whole"},
		[]string{"-C", "loadtest/peers", "test", "-tags=kafka,system,soak", "-count=1", "-timeout=2h", "./kafka", "-seeds=60"},
	)
}

// inFull are the tests that have a long form: what to run, where, and the flag that
// asks for it.
var inFull = [][]string{
	{"-run=^TestW[23]_", "./wal", "-whole"},
	{"-run=Walk", "./services/internal/broker", "-first-cluster-walk=1", "-cluster-walks=100", "-node-walks=100"},
	{"-run=^Test(D5_AHealthy|T14_AppendsBetween)", "./services/internal/broker", "-first-cluster-walk=1", "-cluster-walks=4"},
	{"-run=^TestT10_TwoClusters", "./services/internal/broker", "-takeovers=24"},
	{"-run=^TestAllIsWell", "./services/internal/cluster/control", "-all-seeds"},
	{"-run=^TestExplore", "./services/internal/replica/explore", "-reach=2"},
	{"-run=^TestN5_NothingIsLeft", "-tags=minio", "./tiering", "-litter=2600"},
	{"-run=^TestT7_AnyOrder", "./services/internal/storage/gc", "-histories=200"},
	{"-run=^TestExplore", "./tiering/pack/plan", "-long"},
	{"-run=^TestIdleStreams", "./services/internal/cli", "-streams=1000000"},
	{"-run=^TestPollingWakesNoTopic", "./services/internal/protocol/kafka", "-polled-topics=10000"},
	{"-run=^TestB165_SessionsLeave", "./services/internal/protocol/connect", "-sessions=10000"},
	{"-run=^TestWeeksOfSteadyLoad", "./services/internal/test/server", "-brokers=3", "-days=36", "-daytime=75m"},
	{"-run=^TestSim", "./services/internal/replica/sim", "-seeds=100000"},
	{"-run=^TestModel", "./services/internal/test/model", "-seed=0", "-seeds=2000", "-process-seeds=60"},
}

// reduced has the replacements for flags of inFull in a short soak.
var reduced = map[string]string{
	"-seeds=2000":       "-seeds=100",
	"-process-seeds=60": "-process-seeds=2",
	"-reach=2":          "-reach=1",
	"-streams=1000000":  "-streams=100000",
	"-seeds=100000":     "-seeds=10000",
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
