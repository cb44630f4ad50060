package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

// grid is a table of a load test's report, in text and HTML alike.
type grid struct {
	Head []string
	Rows [][]string
	Note string
}

func (g *grid) add(cells ...string) { g.Rows = append(g.Rows, cells) }

// absent stands for what was not measured.
const absent = "-"

func grids(r *runner.Result) []grid {
	all := []grid{throughputs(r), latencies(r), faults(r), processes(r), verification(r)}
	return slices.DeleteFunc(all, func(g grid) bool { return len(g.Rows) == 0 })
}

func title(r *runner.Result) string {
	return strings.TrimSpace(r.Workload.Name + " on " + r.System.Name + " " + r.System.Version)
}

// circumstances are the lines under the title.
func circumstances(r *runner.Result) []string {
	var settings []string
	for _, name := range slices.Sorted(maps.Keys(r.System.Settings)) {
		settings = append(settings, name+": "+r.System.Settings[name])
	}
	when := fmt.Sprintf("%.1f s measured; %s; runner on %s", r.Seconds, r.Began.Format("2006-01-02 15:04 MST"), r.Machine)
	return slices.DeleteFunc([]string{r.Workload.Description, strings.Join(settings, "; "), when}, func(s string) bool { return s == "" })
}

// remarks are what a reader must know beside the verdict's own sentence.
func remarks(r *runner.Result) []string {
	all := slices.Concat(r.Warnings, r.Verdict.Unproven, r.Verdict.Examples)
	return slices.DeleteFunc(all, func(s string) bool { return strings.HasSuffix(r.Verdict.String(), s) })
}

func throughputs(r *runner.Result) grid {
	g := grid{Head: []string{"throughput", "records/s", "bytes/s", "records"}}
	for i, l := range r.Loads {
		row := func(what string, clients int, t runner.Throughput) {
			if clients > 0 {
				g.add(l.Name+": "+what, count(math.Round(t.RecordsPerSecond)), humanize.IBytes(uint64(t.BytesPerSecond)), count(t.Records))
			}
		}
		spec := r.Workload.Loads[i]
		row("appended", spec.Producers, l.Appended)
		row("consumed", spec.Consumers, l.Consumed)
		row("scanned", spec.Scanners, l.Scanned)
	}
	return g
}

func latencies(r *runner.Result) grid {
	g := grid{Head: []string{"latency", "mean", "p50", "p90", "p99", "p99.9", "max"}}
	for i, l := range r.Loads {
		row := func(what string, d runner.Latency) {
			if d.Count == 0 {
				return
			}
			if r.Workload.Loads[i].Rate == 0 {
				what, g.Note = what+" *", "* flat out: counted from the send, so not corrected for coordinated omission; set a rate for that"
			}
			g.add(l.Name+": "+what, brief(d.Mean), brief(d.P50), brief(d.P90), brief(d.P99), brief(d.P999), brief(d.Max))
		}
		row("ack", l.Ack)
		row("end to end", l.EndToEnd)
		row("of that, send lag", l.SendLag)
	}
	return g
}

func faults(r *runner.Result) grid {
	g := grid{Head: []string{"fault", "from", "undone at"}}
	for i, f := range r.Faults {
		g.add(fmt.Sprintf("%d. %s", i+1, f.Fault), fmt.Sprintf("%.1f s", f.From), fmt.Sprintf("%.1f s", f.To))
	}
	return g
}

func watched(r *runner.Result) []usage.Process { return append(slices.Clip(r.Processes), r.Runner) }

func processes(r *runner.Result) grid {
	g := grid{Head: []string{"process", "cores", "peak memory", "on disk", "disk read", "disk written", "fsyncs", "store requests", "store read", "store written"}}
	if r.Seconds == 0 {
		return g
	}
	for _, p := range watched(r) {
		row := slices.Repeat([]string{absent}, len(g.Head))
		if row[0] = p.Name; p.PeakMemory > 0 {
			row[1], row[2] = fmt.Sprintf("%.2f", p.CPUSeconds/r.Seconds), humanize.IBytes(p.PeakMemory)
		}
		if p.DataBytes > 0 {
			row[3] = humanize.IBytes(p.DataBytes)
		}
		if d := p.Disk; d != nil {
			row[4], row[5] = humanize.IBytes(d.Read), humanize.IBytes(d.Written)
		}
		if c := p.Counted; c != nil {
			row[6], row[7], row[8], row[9] = count(c.Fsyncs), count(c.StoreRequests), humanize.IBytes(c.StoreRead), humanize.IBytes(c.StoreWritten)
		}
		if p.Fsyncs != nil {
			row[6] = count(*p.Fsyncs)
		} else if p.Counted != nil || p.NoFsyncs != "" {
			row[6] += " *"
			g.Note = "* a figure is the server's own, of its log only; the kernel did not count: " + cmp.Or(p.NoFsyncs, "the runner did not start the process")
		}
		g.add(row...)
	}
	return g
}

func verification(r *runner.Result) grid {
	v := &r.Verdict
	zero := func(n uint64) string {
		if n == 0 && len(v.Unproven) > 0 {
			return "?"
		}
		return count(n)
	}
	g := grid{Head: []string{"records", "acknowledged", "verified", "refused", "unknown", "lost", "repeated", "reordered", "resurrected", "invented", "corrupt"}}
	unknown := count(v.Unknown)
	if v.Stored > 0 {
		unknown += " (" + count(v.Stored) + " stored)"
	}
	g.add("whole run", count(v.Acked), count(v.Verified), count(v.Refused), unknown,
		zero(v.Lost), zero(v.Repeated), zero(v.Reordered), zero(v.Resurrected), zero(v.Invented), zero(v.Corrupt))
	if h := r.History; h != nil {
		g.Note = fmt.Sprintf("linearizability of %s appends, %s fences and %s tail checks: %s anomalies", count(len(h.Appends)), count(len(h.Fences)), count(len(h.Tails)), zero(v.Anomalies))
	}
	return g
}

func count[N int | uint64 | float64](n N) string { return humanize.Comma(int64(n)) }

// brief is a duration to three digits.
func brief(d time.Duration) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", float64(d)), 64) // what fmt wrote
	return time.Duration(rounded).String()
}
