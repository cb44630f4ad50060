package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/infra/server"
	"github.com/varve-io/varve/loadtest/cluster"
)

// output runs a program that must succeed, and returns its standard output.
func output(ctx context.Context, name string, args ...string) (string, error) {
	r := capture(exec.CommandContext(ctx, name, args...))
	return r.out, r.failure()
}

// result is the outcome of a command.
type result struct {
	command     string
	code        int // -1 if it did not start or was killed
	out, errOut string
}

func capture(cmd *exec.Cmd) result {
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil && cmd.ProcessState.ExitCode() < 0 {
		errOut.WriteString(err.Error())
	}
	return result{strings.Join(cmd.Args, " "), cmd.ProcessState.ExitCode(), out.String(), errOut.String()}
}

// failure returns nil if the command succeeded.
func (r result) failure() error {
	if r.code == 0 {
		return nil
	}
	return fmt.Errorf("%s: exit code %d\n%s", r.command, r.code, strings.TrimSpace(r.out+r.errOut))
}

// refusal returns nil if the command failed with exit code 1 and a message that contains text.
func (r result) refusal(text string) error {
	if r.code != 1 || !strings.Contains(r.errOut, text) {
		return fmt.Errorf("%s: exit code %d, want 1 and a message with %q\n%s", r.command, r.code, text, strings.TrimSpace(r.errOut))
	}
	return nil
}

// cli runs the commands of one binary against a server, or several separated by commas.
type cli struct{ binary, servers string }

// run runs a command line, which is split at spaces, with further arguments that are not. A
// line "a b | append ..." has the words before the bar as its input lines.
func (c cli) run(ctx context.Context, line string, more ...string) result {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.Patience)
	defer cancel()
	input, command, piped := strings.Cut(line, "|")
	if !piped {
		input, command = "", line
	}
	cmd := exec.CommandContext(ctx, c.binary, append(strings.Fields(command), more...)...)
	cmd.Env = append(os.Environ(), "VARVE_SERVER="+c.servers)
	cmd.Stdin = strings.NewReader(strings.Join(strings.Fields(input), "\n"))
	return capture(cmd)
}

// all runs command lines up to the first that fails.
func (c cli) all(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if err := c.run(ctx, line).failure(); err != nil {
			return err
		}
	}
	return nil
}

// prints returns nil if a command succeeds and its output contains text.
func (c cli) prints(ctx context.Context, line, text string) error {
	r := c.run(ctx, line)
	if r.code == 0 && !strings.Contains(r.out, text) {
		return fmt.Errorf("%s: want %q in the output\n%s", r.command, text, r.out)
	}
	return r.failure()
}

// eventually repeats a test until it passes, and returns its last error if it never does.
func eventually(ctx context.Context, test func() error) error {
	for deadline := time.Now().Add(cluster.Patience); ; {
		err := test()
		if err == nil || time.Now().After(deadline) || cluster.Sleep(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
}

// single is the place of a cluster of one broker, which either binary can run.
type single struct{ address, data, bucket, log string }

func newSingle(dir string) (single, error) {
	address, err := loopback.Hold()
	return single{address, filepath.Join(dir, "data"), filepath.Join(dir, "bucket"), filepath.Join(dir, "server.log")}, errors.Join(err, os.MkdirAll(dir, 0o700))
}

func (s single) objects() string { return "dir://" + s.bucket }

// serve runs a server while use runs. If use succeeds, the server is then stopped with end.
func (s single) serve(ctx context.Context, binary string, end ending, use func(cli) error, flags ...string) error {
	p, err := server.Start(ctx, server.Options{
		Binary: binary, Address: s.address, Log: s.log,
		Args: append([]string{"server", "--listen", s.address, "--data", s.data, "--objects", s.objects(), "--wal-budget", "64MiB"}, flags...),
	})
	if err != nil {
		return fmt.Errorf("starting %s: %w", binary, err)
	}
	defer p.Kill()
	if err := use(cli{binary, s.address}); err != nil || end == killed {
		return err
	}
	return p.Stop(ctx)
}

// ending is how a server ends.
type ending bool

const (
	stopped ending = false // gracefully
	killed  ending = true  // as in a crash
)
