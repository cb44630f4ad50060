package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

func TestOrdinaryRunsTakeTurns(t *testing.T) {
	for flags, want := range map[string]string{
		"-only=^ordinary-(small|events)": "small:varve small:kafka small:kafka small:varve events:varve events:kafka events:kafka events:varve",
		"-only=^ordinary-sustained":      "sustained:kafka sustained:varve",
		"-only=^ordinary-replay":         "sustained:kafka sustained:varve replay:varve replay:kafka replay:kafka replay:varve",

		"-only=^ordinary-(sustained|replay) -alone":      "sustained:varve replay:varve replay:varve",
		"-only=^ordinary-(sustained|replay) -peer-alone": "sustained:kafka replay:kafka replay:kafka",
	} {
		var order []string
		table := pretend(t.Context(), t, func(_ *race, e entry, _ int) (figures, error) {
			order = append(order, strings.TrimPrefix(string(e.trial), "ordinary-")+":"+e.system)
			return figures{recordCPU: 1, replayCPU: 1, readP99: 1, readRate: 1, appendRate: 1, diskWrites: 1, syncRate: 1}, nil
		}, append(strings.Fields(flags), "-rounds=2")...)
		if !slices.Equal(order, strings.Fields(want)) {
			t.Errorf("%s: ran %v, want %s", flags, order, want)
		}
		if strings.Contains(table, "not run") {
			t.Errorf("%s: a row has no figure: %s", flags, table)
		}
	}
}

func TestBothSidesCannotRunAlone(t *testing.T) {
	if _, err := parse([]string{"-alone", "-peer-alone"}); err == nil {
		t.Error("-alone with -peer-alone was accepted")
	}
}

func TestDiskFiguresAreThoseOfOneBroker(t *testing.T) {
	before := diskCounts{brokers: 3, written: new(uint64(1000)), syncs: new(uint64(10))}
	after := diskCounts{brokers: 3, written: new(uint64(1600)), syncs: new(uint64(70))}
	if got, want := after.since(before, 100, 4), (figures{diskWrites: 2, syncRate: 5}); !maps.Equal(got, want) {
		t.Errorf("figures = %v, want %v", got, want)
	}
	if got := after.since(diskCounts{brokers: 3}, 100, 4); len(got) > 0 {
		t.Errorf("figures without a first count = %v, want none", got)
	}
	if got := totalSyncs(map[string]driver.Counters{"a": {Fsyncs: 1}, "b": {Fsyncs: 2}}, 3); got != nil {
		t.Errorf("syncs when two of three brokers answer = %d, want none", *got)
	}
}

func TestMarkdownHasRowsAndPeriods(t *testing.T) {
	var measured *race
	pretend(t.Context(), t, func(r *race, e entry, _ int) (figures, error) {
		measured = r
		if e.entrant == varveKafka {
			return figures{readP99: 0.08, syncRate: 700}, nil
		}
		return figures{readP99: 0.1, diskWrites: 1.25}, nil
	}, "-only=^ordinary-sustained")
	measured.periods = []periods{{varveKafka, []time.Duration{90 * time.Millisecond, 1500 * time.Microsecond}}}
	want := "| Measurement | Against | Varve | The other | Ratio | Target |\n| --- | --- | --- | --- | --- | --- |\n" +
		"| `ordinary-sustained/e2e-p99/3-node` | kafka-default | 80ms | 100ms | 0.80 (missed) | ≤ 0.7 |\n" +
		"| `ordinary-sustained/written/3-node` | kafka-default | not run | 1.25 B/B |  |  |\n" +
		"| `ordinary-sustained/syncs/3-node` |  | 700 /s |  |  |  |\n" +
		"\nordinary-sustained on varve-kafka, p99 in ms of each period of 20s: 90.0 1.5\n"
	if got := string(measured.markdown(chosen(measured.options))); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
