package main

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

func TestTheBareDiskWritesEveryCopyAndLeavesNothing(t *testing.T) {
	home, steps := t.TempDir(), 0
	err := writeCopies(home, 3, func() bool {
		steps++
		if got := usage.DirBytes(home) / diskStep; got != uint64(4*steps) {
			t.Errorf("%d copies after %d steps", got, steps)
		}
		return steps < 2
	})
	if left := usage.DirBytes(home); err != nil || steps != 2 || left > 0 {
		t.Errorf("%d steps, %d bytes left: %v", steps, left, err)
	}
}

// pretend runs a race in which measure stands for the servers, and returns its table with
// single spaces.
func pretend(ctx context.Context, t *testing.T, measure func(r *race, e entry, round int) (figures, error), args ...string) string {
	t.Helper()
	o, err := parse(args)
	if err != nil {
		t.Fatal(err)
	}
	r, rows := &race{options: o, progress: io.Discard, results: results{}}, chosen(o)
	r.runHeats(ctx, plan(rows, o), func(_ context.Context, e entry, round int) (figures, error) { return measure(r, e, round) })
	var table strings.Builder
	r.table(rows).Print(&table)
	return strings.Join(strings.Fields(table.String()), " ")
}

func TestVerdicts(t *testing.T) {
	const rate, latency = "streams/rate/1-node/nats-always", "sync/p50/3-node/nats-always"
	type side struct {
		values []float64
		then   error // of the round after them
	}
	steady := func(v float64) side { return side{values: []float64{v, v, v}} }
	lost, stopped := side{[]float64{100, 100}, errors.New("WRONG")}, side{then: &stoppedError{streams: 7}}
	for _, c := range []struct {
		row          string
		ours, theirs side
		want         string
	}{
		{rate, side{values: []float64{100, 150, 90}}, steady(10), "10.00 x (100 /s ±30% : 10 /s ±0%) >= 10 x ok"},
		{rate, side{values: []float64{99, 900, 99}}, steady(10), ">= 10 x short"},
		{latency, steady(1), steady(2), "0.50 x (1s ±0% : 2s ±0%) <= 0.55 x ok"},
		{latency, steady(2), steady(3), "<= 0.55 x short"},
		{latency, steady(0), steady(3), "not run (no figure of varve) <= 0.55 x short"},
		{rate, lost, steady(1), "not run (no figure of varve) >= 10 x short"},
		{rate, steady(1), lost, "not run (no figure of nats-always) >= 10 x short"},
		{rate, steady(1), stopped, "1 /s ±0% : stopped at 7 >= 10 x ok"},
		{rate, steady(1), side{[]float64{5}, stopped.then}, "not run (no figure of nats-always) >= 10 x short"},
		{rate, stopped, stopped, "varve stopped at 7 >= 10 x short"},
	} {
		got := pretend(t.Context(), t, func(_ *race, e entry, round int) (figures, error) {
			s := c.theirs
			if e.entrant == varve {
				s = c.ours
			}
			if round == len(s.values) {
				return nil, s.then
			}
			return figures{appendRate: s.values[round], ackP50: s.values[round]}, nil
		}, "-only", c.row)
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

// An infinite processor time of the other system would make any figure of Varve meet its target.
func TestARunWithoutRecordsHasNoProcessorTime(t *testing.T) {
	for bytes, want := range map[uint64]float64{0: 0, 1 << 29: 6} {
		result := runner.Result{
			Loads:     []runner.LoadResult{{Appended: runner.Throughput{Bytes: bytes}}},
			Processes: []usage.Process{{CPUSeconds: 1}, {CPUSeconds: 2}},
		}
		if got := figuresOf(&result)[processor]; got != want {
			t.Errorf("%d bytes: got %v s/GiB, want %v", bytes, got, want)
		}
	}
}

func TestOnlyItsOwnLimitStopsARival(t *testing.T) {
	for cause, want := range map[error]bool{
		context.DeadlineExceeded: true, runner.ErrStalled: true, &jetstream.APIError{ErrorCode: 10027}: true,
		context.Canceled: false, syscall.EMFILE: false, io.EOF: false, &jetstream.APIError{ErrorCode: 10049}: false,
	} {
		err := fmt.Errorf("creating streams: %w", cause)
		if alive, dead := atItsLimit(err, []driver.Process{{PID: os.Getpid()}}), atItsLimit(err, []driver.Process{{}}); alive != want || dead {
			t.Errorf("%v: %t of a server that runs, %t of one that is gone", err, alive, dead)
		}
	}
}

func TestRowsShareRunsThatTakeTurns(t *testing.T) {
	var order []string
	pretend(t.Context(), t, func(_ *race, e entry, _ int) (figures, error) {
		order = append(order, e.entrant.String())
		return nil, nil
	}, "-rounds=2", "-only=^append-1KiB/.*/1-node/nats-(always|default)$")
	if want := strings.Fields("varve nats-always nats-default nats-always nats-default varve"); !slices.Equal(order, want) {
		t.Errorf("ran %v, want %v", order, want)
	}
}

func TestBothArePacedByTheSlower(t *testing.T) {
	highest := map[entrant]float64{varve: 100, natsAlways: 10}
	var rates []float64
	pretend(t.Context(), t, func(r *race, e entry, _ int) (figures, error) {
		rate, err := r.pace(e.heat)
		rates = append(rates, e.trial.workload(r.options, e.nodes, rate).Loads[0].Rate)
		return figures{appendRate: highest[e.entrant]}, err
	}, "-rounds=1", "-only=^paced/.*/3-node/nats")
	if want := []float64{0, 0, 5, 5}; !slices.Equal(rates, want) {
		t.Errorf("rates %v, want %v", rates, want)
	}
}

func TestAnInterruptedRaceIsShort(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	got := pretend(ctx, t, func(_ *race, _ entry, round int) (figures, error) {
		if round == 2 {
			cancel()
		}
		return figures{appendRate: 1}, nil
	})
	if strings.Count(got, " short") != len(httpRows())+len(ordinaryRows())+len(kafkaRows())+len(natsRows()) {
		t.Errorf("not every row is short: %s", got)
	}
}

func TestChartPointsRightWhereVarveIsBetter(t *testing.T) {
	var measured *race
	pretend(t.Context(), t, func(r *race, e entry, _ int) (figures, error) {
		if measured = r; e.entrant == varveKafka {
			return figures{readRate: 4, processor: 4}, nil
		}
		return figures{readRate: 1, processor: 1}, nil
	}, "-only=^topic-catch-up")
	chart := measured.chart(kafkaRows())
	var svg struct {
		Bars []struct {
			X     int    `xml:"x,attr"`
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal(chart, &svg); err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(svg.Bars[1:]), "[{520 112} {408 112}]"; got != want {
		t.Errorf("bars for four times the rate and four times the processor time = %s, want %s", got, want)
	}
}
