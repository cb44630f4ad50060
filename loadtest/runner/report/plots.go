package report

import (
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

// plots are those of the page: three for each load, and two of the processes.
func plots(r *runner.Result) (all []plot) {
	number := axis{label: func(v float64) string { return humanize.Commaf(math.Round(v*1e4) / 1e4) }}
	seconds := axis{label: func(v float64) string { return number.label(v) + " s" }}
	latency := axis{log: true, label: func(ns float64) string { return brief(time.Duration(ns)) }}
	// A percentile lies at 1/(1-p), as in HdrHistogram's plots: each nine takes the same room.
	nines := axis{log: true, label: func(v float64) string { return "p" + humanize.Ftoa(100-100/v) }}

	for _, l := range r.Loads {
		over := func(name string, y func(runner.Interval) float64) series {
			return seriesOf(name, l.Timeline, func(i runner.Interval) point { return point{i.Seconds, y(i)} })
		}
		curve := func(name string, d runner.Latency) series {
			return seriesOf(name, d.Curve, func(p runner.Percentile) point { return point{100 / (100 - p.Percent), float64(p.Value)} })
		}
		all = append(all,
			draw(l.Name+": records a second", seconds, number, r.Faults,
				over("appended", func(i runner.Interval) float64 { return i.Appended }),
				over("consumed", func(i runner.Interval) float64 { return i.Consumed }),
				over("scanned", func(i runner.Interval) float64 { return i.Scanned })),
			draw(l.Name+": ack latency over time", seconds, latency, r.Faults,
				over("p50", func(i runner.Interval) float64 { return float64(i.AckP50) }),
				over("p99", func(i runner.Interval) float64 { return float64(i.AckP99) })),
			draw(l.Name+": latency by percentile", nines, latency, nil,
				curve("ack", l.Ack), curve("end to end", l.EndToEnd), curve("send lag", l.SendLag)))
	}
	var cores, memory []series
	for _, p := range watched(r) {
		cores = append(cores, seriesOf(p.Name, p.Samples, func(s usage.Sample) point { return point{s.Seconds, s.Cores} }))
		memory = append(memory, seriesOf(p.Name, p.Samples, func(s usage.Sample) point { return point{s.Seconds, float64(s.Memory) / (1 << 20)} }))
	}
	all = append(all, draw("CPU, cores", seconds, number, r.Faults, cores...), draw("resident memory, MiB", seconds, number, r.Faults, memory...))
	return slices.DeleteFunc(all, func(p plot) bool { return len(p.Lines) == 0 })
}

func seriesOf[T any](name string, all []T, at func(T) point) series {
	s := series{name: name}
	for _, one := range all {
		s.points = append(s.points, at(one))
	}
	return s
}
