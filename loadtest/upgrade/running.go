package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// running is a command that waits for more input. It is killed when its context ends.
type running struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	output string // The file that has both its output streams.
}

func (c cli) start(ctx context.Context, output string, args ...string) (r *running, err error) {
	file, err := os.Create(output)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	r = &running{cmd: exec.CommandContext(ctx, c.binary, args...), output: output}
	r.cmd.Env, r.cmd.Stdout, r.cmd.Stderr = c.env(), file, file
	if r.input, err = r.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	return r, r.cmd.Start()
}

// printed returns nil if the output so far contains text.
func (r *running) printed(text string) error {
	out, err := os.ReadFile(r.output)
	if err == nil && !strings.Contains(string(out), text) {
		err = fmt.Errorf("%s: want %q in the output\n%s", r.cmd, text, out)
	}
	return err
}

// finish writes the last input, and waits for the command to end.
func (r *running) finish(input string) result {
	// The exit code and the output report any failure of these steps.
	_, _ = io.WriteString(r.input, input)
	_ = r.input.Close()
	_ = r.cmd.Wait()
	out, _ := os.ReadFile(r.output)
	return result{command: r.cmd.String(), code: r.cmd.ProcessState.ExitCode(), errOut: string(out)}
}
