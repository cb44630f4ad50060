package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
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
	cmd.WaitDelay = cluster.Patience // The child of a killed program may keep the output open.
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
type cli struct{ binary, servers, tokenFile string }

func (c cli) env() []string {
	// A run has thousands of short commands, and these settings of the runtime make their start cheaper.
	env := append(os.Environ(), "VARVE_SERVER="+c.servers, "GOMAXPROCS=1", "GOGC=800")
	if c.tokenFile != "" {
		env = append(env, "VARVE_TOKEN_FILE="+c.tokenFile)
	}
	return env
}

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
	cmd.Env = c.env()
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

// expect runs "[eventually ][!]COMMAND[ -> PATTERN]". The command must succeed with an output that
// matches the regular expression. After "!" it must exit with 1, and its message must match.
func (c cli) expect(ctx context.Context, line string) error {
	if line, repeats := strings.CutPrefix(line, "eventually "); repeats {
		return eventually(ctx, func() error { return c.expect(ctx, line) })
	}
	line, fails := strings.CutPrefix(line, "!")
	line, pattern, _ := strings.Cut(line, " -> ")
	r := c.run(ctx, line)
	code, text := 0, r.out
	if fails {
		code, text = 1, r.errOut
	}
	if r.code != code || !regexp.MustCompile(pattern).MatchString(text) {
		return fmt.Errorf("%s: exit code %d, want %d and a match for `%s`\n%.2000s%s", r.command, r.code, code, pattern, r.out, r.errOut)
	}
	return nil
}

// expectAll runs lines for [cli.expect] up to the first that fails.
func (c cli) expectAll(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if err := c.expect(ctx, line); err != nil {
			return err
		}
	}
	return nil
}

// together calls do for all items at the same time, and joins the errors.
func together[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { errs[i] = do(item) })
	}
	calls.Wait()
	return errors.Join(errs...)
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

// noSchedule keeps a slow run from taking a scheduled snapshot. The checks name snapshots by their ids.
const noSchedule = "--snapshot-every=0"

// single is the place of a cluster of one broker, which either binary can run.
type single struct {
	address, data, bucket, log string
	kafka                      string // empty for a release without Kafka and tokens
	largeBatches               bool   // Batches above 4 MiB need a larger log.
	pushes                     bool   // The release has --push-allow.
}

func newSingle(b builds, dir string) (s single, err error) {
	s = single{data: filepath.Join(dir, "data"), bucket: filepath.Join(dir, "bucket"), log: filepath.Join(dir, "server.log")}
	s.pushes = b.Level >= 4
	if s.address, err = loopback.Hold(); err == nil && b.Level >= 2 {
		s.kafka, err = loopback.Hold()
	}
	return s, errors.Join(err, os.MkdirAll(dir, 0o700))
}

func (s single) objects() string { return "dir://" + s.bucket }

// cli returns the commands of a binary, with the root token if the server has one.
func (s single) cli(binary string) cli {
	c := cli{binary: binary, servers: s.address}
	if s.kafka != "" {
		c.tokenFile = filepath.Join(s.data, "root-token")
	}
	return c
}

// serve runs a server while use runs. If use succeeds, the server is then stopped with end.
func (s single) serve(ctx context.Context, binary string, end ending, use func(cli) error, flags ...string) error {
	p := cluster.Single(binary, s.address, s.log, "--data", s.data, "--objects", s.objects(), "--wal-budget", "64MiB")
	if s.kafka != "" {
		p.AddFlags("--kafka-listen", s.kafka, "--kafka-namespace", kafkaNamespace, "--auth=optional", "--shared-below", sharedBelow)
	}
	if s.largeBatches {
		p.AddFlags("--wal-budget", "512MiB")
	}
	if s.pushes {
		p.AddFlags(allowPushes)
	}
	p.AddFlags(noSchedule)
	p.AddFlags(flags...)
	if err := p.Up(ctx); err != nil {
		return fmt.Errorf("starting %s: %w", binary, err)
	}
	defer p.Kill()
	if err := use(s.cli(binary)); err != nil || end == killed {
		return err
	}
	return p.Stop()
}

// upgradeAndRollBack runs verify with this tree, and then with the release if that can return.
func (s single) upgradeAndRollBack(ctx context.Context, b builds, verify func(cli) error) error {
	if err := s.serve(ctx, b.head, killed, verify); err != nil {
		return fmt.Errorf("after the upgrade: %w", err)
	}
	if !b.canRollBack() {
		return nil
	}
	if err := s.serve(ctx, b.old, killed, verify); err != nil {
		return fmt.Errorf("after the rollback: %w", err)
	}
	return nil
}

// restoreCopy restores a copy of the bucket. The new cluster has the same addresses, and directories with a suffix.
func (s single) restoreCopy(ctx context.Context, binary, suffix string, flags ...string) (single, error) {
	restored := s
	restored.bucket += "-" + suffix
	restored.data += "-" + suffix
	if err := os.CopyFS(restored.bucket, os.DirFS(s.bucket)); err != nil {
		return restored, err
	}
	args := append([]string{"--yes", "--from", restored.objects(), "--data", restored.data}, flags...)
	return restored, cli{binary: binary}.run(ctx, "restore", args...).failure()
}

// ending is how a server ends.
type ending bool

const (
	stopped ending = false // gracefully
	killed  ending = true  // as in a crash
)
