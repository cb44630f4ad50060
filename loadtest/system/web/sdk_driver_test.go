//go:build web && system

package web

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A step is one line of JSON on a driver's standard input. The driver answers with lines of output, and then
// with "= ok", or "= " and the kind of error. It adds " maybe" if the call may have been applied.
type step struct {
	Op       string  `json:"op"`
	Name     string  `json:"name"`
	Value    string  `json:"value,omitempty"`
	Key      string  `json:"key,omitempty"`
	Number   int     `json:"number,omitempty"` // A count of shards or records, or seconds.
	Expected *uint64 `json:"expected,omitempty"`
	Fence    *string `json:"fence,omitempty"`
	Cursor   string  `json:"cursor,omitempty"` // Or the version of a key, or the position of a job.
	Follow   bool    `json:"follow,omitempty"`
	Timeout  int     `json:"timeout,omitempty"`

	Compression string        `json:"compression,omitempty"`
	Settings    queueSettings `json:"settings,omitzero"`
}

type queueSettings struct {
	Ordered    bool    `json:"ordered,omitempty"`
	RetryDelay float64 `json:"retry_delay,omitempty"` // In seconds.
	RateLimit  float64 `json:"rate_limit,omitempty"`
}

// A driver is a process with one client of an SDK.
type driver struct {
	t       *testing.T
	process *os.Process
	input   io.Writer
	lines   chan string
	stream  string // The name in every step.
}

func startDriver(t *testing.T, command *exec.Cmd, env ...string) *driver {
	input, err := command.StdinPipe()
	check(t, err)
	output, err := command.StdoutPipe()
	check(t, err)
	log, err := os.Create(logFile(t, "driver"))
	check(t, err)
	command.Env, command.Stderr = append(command.Environ(), env...), log
	check(t, command.Start())
	d := &driver{t: t, process: command.Process, input: input, lines: make(chan string, 1<<18)}
	go func() {
		defer close(d.lines)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			d.lines <- lines.Text()
		}
	}()
	t.Cleanup(func() { _, _, _ = d.process.Kill(), command.Wait(), log.Close() })
	return d
}

func (d *driver) begin(s step) *driver {
	s.Name = d.stream
	check(d.t, json.NewEncoder(d.input).Encode(s))
	return d
}

func (d *driver) next() string {
	d.t.Helper()
	select {
	case line, ok := <-d.lines:
		if !ok {
			d.t.Fatal("the driver has exited")
		}
		return line
	case <-time.After(startLimit):
		d.t.Fatal("the driver is silent")
		return ""
	}
}

// end returns the rest of a step's output, after which it must end in one of the given ways.
func (d *driver) end(want ...string) (lines []string) {
	d.t.Helper()
	for {
		line := d.next()
		if got, last := strings.CutPrefix(line, "= "); last {
			if !slices.Contains(want, got) {
				d.t.Fatalf("the step ended with %q, want %q", got, want)
			}
			return lines
		}
		lines = append(lines, line)
	}
}

// do runs a step that must succeed, with the given output if there is any.
func (d *driver) do(s step, want ...string) []string {
	d.t.Helper()
	got := d.begin(s).end("ok")
	if want != nil && !slices.Equal(got, want) {
		d.t.Fatalf("%s printed %q, want %q", s.Op, got, want)
	}
	return got
}

// expect waits for lines, in any order.
func (d *driver) expect(want ...string) {
	d.t.Helper()
	for len(want) > 0 {
		line := d.next()
		i := slices.Index(want, line)
		if i < 0 {
			d.t.Fatalf("the driver printed %q, want one of %q", line, want)
		}
		want = slices.Delete(want, i, i+1)
	}
}

func (d *driver) terminate() *driver {
	check(d.t, d.process.Signal(syscall.SIGTERM))
	return d
}
