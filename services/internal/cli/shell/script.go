package shell

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	// stopGrace is the time between asking a command to stop and killing it.
	stopGrace = 10 * time.Second
	// deadlineGrace replaces it after a deadline, which leaves little time.
	deadlineGrace = 500 * time.Millisecond
	// outputGrace is how long a finished command's stderr is waited for. A background process may keep it open.
	outputGrace = time.Second
	// tailBytes is how much of the end of stderr is kept.
	tailBytes = 900
)

// Script is a shell command. It is safe for concurrent use if its writers are.
type Script struct {
	text           string
	stdout, stderr io.Writer
	watchdog       *watchdog
}

// New returns a script, which the caller must close.
func New(text string, stdout, stderr io.Writer) (*Script, error) {
	w, err := startWatchdog()
	if err != nil {
		return nil, fmt.Errorf("start a shell: %w", err)
	}
	return &Script{text, stdout, stderr, w}, nil
}

// Close frees the script. No call of Run may be running.
func (s *Script) Close() { s.watchdog.close() }

// Run runs the command. If ctx ends first, the command is stopped, and Run fails whatever its exit code is.
func (s *Script) Run(ctx context.Context, input []byte, env []string) error {
	return s.run(ctx, input, env, s.stderr)
}

// Capture is [Script.Run] that also returns the end of the command's stderr, which is then a pipe.
func (s *Script) Capture(ctx context.Context, input []byte, env []string) (stderr string, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return "", err
	}
	end, copied := &tail{out: s.stderr}, make(chan struct{})
	go func() {
		defer close(copied)
		_, _ = io.Copy(end, r) // A tail does not fail.
		_ = r.Close()
	}()
	err = s.run(ctx, input, env, w)
	_ = w.Close()
	select {
	case <-copied:
	case <-time.After(outputGrace):
	}
	return end.String(), err
}

func (s *Script) run(ctx context.Context, input []byte, env []string, stderr io.Writer) error {
	stdin, remove, err := scratchFile()
	if err == nil {
		defer remove()
		_, err = stdin.WriteAt(input, 0)
	}
	if err != nil {
		return fmt.Errorf("store the command's input: %w", err)
	}
	child := command(ctx, s.text)
	child.Stdin, child.Stdout, child.Stderr, child.Env, child.WaitDelay = stdin, s.stdout, stderr, env, stopGrace
	if err := child.Start(); err != nil {
		return err
	}
	return s.watchdog.wait(ctx, child)
}

// tail passes output on, and keeps its end.
type tail struct {
	out io.Writer

	mu  sync.Mutex
	end []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	t.end = append(t.end, p...)
	t.end = t.end[max(0, len(t.end)-tailBytes):]
	t.mu.Unlock()
	_, _ = t.out.Write(p) // A command must not fail because its messages cannot be shown.
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(strings.ToValidUTF8(string(t.end), "?"))
}
