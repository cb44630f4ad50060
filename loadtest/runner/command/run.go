package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/report"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// ErrNotVerified says that a run went to its end and found something wrong, or proved nothing.
var ErrNotVerified = errors.New("the run is not verified: the end of its report says why")

// Print writes a workload as a file.
func Print(out io.Writer, w workload.Workload) error {
	file, err := w.YAML()
	if err == nil {
		_, err = io.WriteString(out, file)
	}
	return err
}

// Run runs a workload, with its progress on errs and its report on out. A run that broke off
// has a report too. The error is nil only if the run is verified.
func (f *Flags) Run(ctx context.Context, target driver.Target, w workload.Workload, out, errs io.Writer) error {
	for _, dir := range []string{f.out, f.histories} { // now, and not after an hour's run
		if dir == "" {
			continue
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	live := report.Live{Out: errs}
	result, err := runner.Run(ctx, target, w, runner.Options{Progress: live.Show, Keep: f.keep})
	live.End(err == nil)
	switch {
	case result == nil:
		return err
	case err != nil && ctx.Err() != nil:
		err = errors.New("the run was interrupted")
	case err == nil && !result.Verdict.OK():
		err = ErrNotVerified
	}
	format := report.Text
	if f.json {
		format = report.JSON
	}
	fmt.Fprintln(errs)
	return errors.Join(err, format(out, result), f.save(result))
}

func (f *Flags) save(r *runner.Result) (err error) {
	if f.out != "" {
		for name, format := range map[string]func(io.Writer, *runner.Result) error{"report.txt": report.Text, "report.json": report.JSON, "report.html": report.HTML} {
			err = errors.Join(err, writeFile(filepath.Join(f.out, name), func(w io.Writer) error { return format(w, r) }))
		}
	}
	if f.histories != "" {
		for _, log := range r.History.Logs() {
			path := filepath.Join(f.histories, fmt.Sprintf("%s.%d.jsonl", log.Stream, log.Shard))
			err = errors.Join(err, writeFile(path, func(w io.Writer) error { return r.History.WriteS2(w, log) }))
		}
	}
	return err
}

func writeFile(path string, write func(io.Writer) error) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(file)
	if err := errors.Join(write(w), w.Flush(), file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
