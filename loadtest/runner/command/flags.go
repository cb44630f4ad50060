package command

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/loadtest/runner/workload"
)

// Flags are the flags of a load test.
type Flags struct {
	// Print asks for the workload as a file, in place of a run.
	Print bool

	set              *pflag.FlagSet
	duration, warmup time.Duration
	rate             float64
	producers        int
	size             string
	json, keep       bool
	out, histories   string
}

// Bind adds the flags to a set.
func (f *Flags) Bind(set *pflag.FlagSet) {
	f.set = set
	set.DurationVar(&f.duration, "duration", 0, "how long to measure (default: the workload's)")
	set.DurationVar(&f.warmup, "warmup", 0, "how long to run before measuring (default: the workload's)")
	set.Float64Var(&f.rate, "rate", 0, "records per second for each load that writes; 0 means no limit (default: the workload's)")
	set.IntVar(&f.producers, "producers", 0, "number of producers for each stream that is written (default: the workload's)")
	set.StringVar(&f.size, "size", "", "`size` of every record, such as 100B or 64KiB (default: the workload's)")
	set.BoolVar(&f.Print, "print", false, "print the workload as a YAML file that you can edit, and do not run it")
	set.BoolVar(&f.json, "json", false, "print the report as JSON")
	set.StringVar(&f.out, "out", "", "also write report.txt, report.json and report.html to this `directory`")
	set.StringVar(&f.histories, "export-history", "", "record and check the history, and write it to this `directory` for S2's checker, one file per shard")
	set.BoolVar(&f.keep, "keep", false, "keep the test's streams and data instead of deleting them")
}

// Keep reports whether what the run has stored is to stay.
func (f *Flags) Keep() bool { return f.keep }

// Workload opens an example or a file, and changes it as the flags say. It is not yet resolved.
func (f *Flags) Workload(name string) (workload.Workload, error) {
	w, err := workload.Open(name)
	if err != nil {
		return w, err
	}
	size, err := workload.ParseBytes(f.size)
	if err != nil && f.set.Changed("size") {
		return w, fmt.Errorf("--size: %w", err)
	}
	Override(f.set, "duration", &w.Duration, f.duration)
	Override(f.set, "warmup", &w.Warmup, f.warmup)
	w.History = w.History || f.histories != ""
	for i := range w.Loads {
		l := &w.Loads[i]
		Override(f.set, "size", &l.Size, workload.Fixed(size))
		Override(f.set, "duration", &l.Records, 0)
		if l.Producers > 0 {
			Override(f.set, "rate", &l.Rate, f.rate)
			Override(f.set, "producers", &l.Producers, f.producers)
		}
	}
	return w, nil
}

// Override sets a field of a workload if the flag was given.
func Override[T any](set *pflag.FlagSet, flag string, field *T, value T) {
	if set.Changed(flag) {
		*field = value
	}
}

// Examples lists the example workloads for a help text, with or without those that have faults.
func Examples(faults bool) string {
	var list strings.Builder
	list.WriteString("WORKLOAD is a YAML file, or one of these:\n")
	for _, name := range workload.Examples() {
		if w, err := workload.Open(name); err == nil && (faults || len(w.Faults) == 0) {
			fmt.Fprintf(&list, "\n  %-13s %s", name, w.Description)
		}
	}
	return list.String()
}
