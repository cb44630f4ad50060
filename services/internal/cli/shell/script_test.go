//go:build unix

package shell

import (
	"context"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// interrupt runs a command, calls stop once it has written a byte, and returns the rest of its output.
// That ends only when all of the command's children have.
func interrupt(ctx context.Context, t *testing.T, text string, stop func(*Script)) string {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)
	defer func() { must(t, r.Close()) }()
	s, err := New(text, w, io.Discard)
	must(t, err)
	defer s.Close()
	added := &announcing{s.watchdog.input, make(chan struct{}, 2)}
	s.watchdog.input = added
	ended := make(chan error)
	go func() {
		_, err := s.Capture(ctx, nil, nil)
		ended <- err
	}()
	_, err = r.Read(make([]byte, 1))
	must(t, err)
	<-added.written
	stop(s)
	if <-ended == nil {
		t.Error("the command succeeded, want an error because it was stopped")
	}
	must(t, w.Close())
	rest, err := io.ReadAll(r)
	must(t, err)
	return string(rest)
}

type announcing struct {
	io.WriteCloser
	written chan struct{}
}

func (a *announcing) Write(p []byte) (int, error) {
	defer func() { a.written <- struct{}{} }()
	return a.WriteCloser.Write(p)
}

func TestAStoppedCommandFailsEvenIfItExitsWithZero(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const text = `trap 'echo stopped; exit 0' TERM; sh -c 'echo; exec sleep 600' & wait`
	if got := interrupt(ctx, t, text, func(*Script) { cancel() }); got != "stopped\n" {
		t.Errorf("output = %q, want only that of the trap", got)
	}
}

func TestTheWatchdogKillsACommandAndItsChildren(t *testing.T) {
	t.Parallel()
	const text = `trap '' TERM; (echo; sleep 60; echo survived) & wait`
	if got := interrupt(t.Context(), t, text, func(s *Script) { must(t, s.watchdog.input.Close()) }); got != "" {
		t.Errorf("output = %q, want none", got)
	}
}

func TestAFinishedCommandKeepsItsBackgroundProcess(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	must(t, err)
	s, err := New(`sh -c 'trap "echo alive; exit" TERM; echo $$; while :; do sleep 0.1; done' &`, w, io.Discard)
	must(t, err)
	_, err = s.Capture(t.Context(), nil, nil)
	must(t, err)
	s.Close()
	must(t, w.Close())
	line := make([]byte, 32)
	n, err := r.Read(line)
	must(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(line[:n])))
	must(t, err)
	must(t, syscall.Kill(pid, syscall.SIGTERM))
	if rest, _ := io.ReadAll(r); string(rest) != "alive\n" {
		t.Errorf("output = %q, want the background process to answer", rest)
	}
}

func TestACommandGetsAFileAndLeavesTheEndOfItsStderr(t *testing.T) {
	t.Parallel()
	s, err := New(`test -f /dev/stdin && cat >&2; exit 3`, io.Discard, io.Discard)
	must(t, err)
	defer s.Close()
	stderr, err := s.Capture(t.Context(), []byte(strings.Repeat("x", 1<<20)+"\xffend\n"), nil)
	if want := strings.Repeat("x", tailBytes-5) + "?end"; stderr != want || err == nil {
		t.Errorf("Capture = %q, %v, want %q and an error", stderr, err, want)
	}
}
