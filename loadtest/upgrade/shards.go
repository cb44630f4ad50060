package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// checkShards runs the release's commands, and so its SDK, on a stream of more than 64 shards and
// on one that grows. They must work, or fail with a message that names the cause.
func checkShards(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	old := s.cli(b.old)
	var connected, reconnecting *running
	err = s.serve(ctx, b.head, killed, func(c cli) (err error) {
		if err := c.all(ctx, "namespace create default", "stream create large --shards 65", "stream create growing --shards 2"); err != nil {
			return err
		}
		const advice = "supports only 64: upgrade"
		if err := errors.Join(old.run(ctx, "a | append large").refusal(advice), old.run(ctx, "read large").refusal(advice)); err != nil {
			return err
		}
		reader, err := old.start(ctx, filepath.Join(dir, "read.out"), "read", "growing", "--follow")
		if err != nil {
			return err
		}
		for name, producer := range map[string]**running{"connected": &connected, "reconnecting": &reconnecting} {
			if *producer, err = old.start(ctx, filepath.Join(dir, name+".out"), "append", "growing"); err != nil {
				return err
			}
			if _, err := io.WriteString((*producer).input, name+"-before\n"); err != nil {
				return err
			}
			if err := eventually(ctx, func() error { return reader.printed(name + "-before") }); err != nil {
				return err
			}
		}
		if err := c.all(ctx, "stream update growing --shards 4"); err != nil {
			return err
		}
		return errors.Join(
			reader.finish("").refusal("grew from 2 to 4 shards"),
			connected.finish("connected-after\n").failure(),
			old.prints(ctx, "read growing", "connected-after"),
		)
	})
	if err != nil {
		return err
	}
	return s.serve(ctx, b.head, killed, func(cli) error {
		if r := reconnecting.finish("reconnecting-after\n"); r.code != 0 {
			return r.refusal("it had 2 shards and has 4 now")
		}
		return old.prints(ctx, "read growing", "reconnecting-after")
	})
}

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
