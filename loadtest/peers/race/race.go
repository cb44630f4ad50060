package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/report"
	"github.com/varve-io/varve/loadtest/system/fsynctrace"
)

// race is one invocation: its flags, its directory, and what it has measured.
type race struct {
	options
	progress io.Writer
	results  results

	home     string   // its own directory, under the flag's
	settings []string // a line for each way in which an entrant was started

	kafka *apache.System // the cluster that was warmed up; nil while there is none

	replayable map[entrant]*ordinaryRun // the runs of ordinarySustained whose servers and records are kept
	periods    []periods                // of each run of ordinarySustained
}

func (r *race) prepare(ctx context.Context) (err error) {
	if r.home, err = filepath.Abs(filepath.Join(r.dir, time.Now().Format("20060102-150405.000"))); err != nil {
		return err
	}
	if err := os.MkdirAll(r.home, 0o700); err != nil {
		return err
	}
	fmt.Fprintln(r.progress, "the first race on a machine installs the peers, which takes some minutes")
	if r.varve == "" {
		r.varve, err = server.Build(ctx, r.dir)
	}
	return err
}

func (r *race) path(name string) string { return filepath.Join(r.home, name) }

// say adds a line to the progress of the current run.
func (r *race) say(format string, args ...any) { fmt.Fprintf(r.progress, "    "+format+"\n", args...) }

// heartbeat tells now and then where a long run stands.
func (r *race) heartbeat() func(runner.Status) {
	said := time.Now()
	return func(s runner.Status) {
		if time.Since(said) >= 30*time.Second {
			said = time.Now()
			r.say("%s", s.Phase)
		}
	}
}

// noteSettings keeps how an entrant was run, for the report.
func (r *race) noteSettings(e entry, d driver.Description) {
	var settings []string
	for _, key := range slices.Sorted(maps.Keys(d.Settings)) {
		settings = append(settings, key+": "+d.Settings[key])
	}
	line := fmt.Sprintf("%d-node/%s: %s %s; %s", e.nodes, e.entrant, d.Name, d.Version, strings.Join(settings, "; "))
	if !slices.ContainsFunc(r.settings, func(known string) bool { return strings.HasPrefix(known, line+" (") }) {
		r.settings = append(r.settings, fmt.Sprintf("%s (first in %s)", line, e.trial))
	}
}

// save writes the reports of one run.
func (r *race) save(e entry, round int, result *runner.Result) (err error) {
	for ending, write := range map[string]func(io.Writer, *runner.Result) error{"txt": report.Text, "json": report.JSON, "html": report.HTML} {
		var b bytes.Buffer
		err = errors.Join(err, write(&b, result), os.WriteFile(r.path(fmt.Sprintf("%s.%d.%s", e, round+1, ending)), b.Bytes(), 0o600))
	}
	return err
}

// trace adds the row of the untimed run under strace. The trace stays if the row is short.
func (r *race) trace(ctx context.Context, t *report.Table) {
	fmt.Fprintln(r.progress, traceRow)
	var result fsynctrace.Result
	dir, err := cluster.Emptied(r.path(traceRow))
	if err == nil {
		result, err = fsynctrace.Run(ctx, r.varve, "commit", dir)
	}
	if err == nil && result.OK() {
		err = os.RemoveAll(dir)
	}
	if err != nil {
		r.say("FAILED: %v", err)
		t.Add(traceRow, false, "not run", "0")
		return
	}
	t.Add(traceRow, result.OK(), result.String(), "0")
}

// print writes the table to out and, with settings and failures, to the directory.
func (r *race) print(out io.Writer, t *report.Table) error {
	var failures []string
	for e, result := range r.results {
		if result.err != nil {
			failures = append(failures, fmt.Sprintf("%s FAILED: %v", e, result.err))
		}
	}
	slices.Sort(failures)
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s\n\nrounds: %d of %v, scale %g; ratio of medians (ours ±half the range : theirs)\n\n",
		strings.Join(slices.Concat(r.settings, failures), "\n"), r.rounds, r.duration, r.scale)
	fmt.Fprintf(r.progress, "\nreports are in %s\n\n%s", r.home, &b)
	t.Print(io.MultiWriter(&b, out))
	r.printPeriods(io.MultiWriter(&b, out))
	return os.WriteFile(r.path("race.txt"), b.Bytes(), 0o600)
}
