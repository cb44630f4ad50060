package cli_test

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	launcher "github.com/varve-io/varve/loadtest/cluster"
)

// server is the process of one broker.
type server struct {
	*launcher.Broker
	t       testing.TB
	address string
}

// newServer wraps a broker that does not run yet. It is killed when the test ends.
func newServer(t testing.TB, b *launcher.Broker) *server {
	// A server with --ephemeral that is killed leaves its data in TMPDIR.
	b.Options.Env = slices.Concat([]string{"TMPDIR=" + t.TempDir()}, environment(t))
	t.Cleanup(b.Kill)
	return &server{Broker: b, t: t, address: b.Options.Address}
}

// newDev prepares "varve dev" with a small log on a free port.
func newDev(t testing.TB, flags ...string) *server {
	b := launcher.Dev(binary, hold(t), filepath.Join(t.TempDir(), "log"), "--wal-budget", "64MiB")
	b.AddFlags(flags...)
	return newServer(t, b)
}

// dev starts the server of newDev and waits until it is ready.
func dev(t testing.TB, flags ...string) *server {
	t.Helper()
	s := newDev(t, flags...).up()
	s.says("varve is ready at ")
	return s
}

// newSingle prepares "varve server" on an address.
func newSingle(t testing.TB, address string, flags ...string) *server {
	return newServer(t, launcher.Single(binary, address, filepath.Join(t.TempDir(), "log"), flags...))
}

// under makes a shell run a command, such as ulimit, before it becomes the server.
func (s *server) under(command string) *server {
	s.Wrap("sh", "-c", command+` && exec "$0" "$@"`)
	return s
}

// up starts the server and waits until it serves.
func (s *server) up() *server {
	s.t.Helper()
	s.Start()
	s.await()
	return s
}

func (s *server) await() {
	s.t.Helper()
	if err := s.Serving(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	s.says("msg=serving ")
}

// says waits until the server has written a line with a text, and returns the rest of that line.
func (s *server) says(text string) string {
	s.t.Helper()
	return awaitText(s.t, s.Options.Args, s.Output, text)
}

// end waits until the server has exited, and returns its exit code.
func (s *server) end() int {
	s.t.Helper()
	select {
	case <-s.Done():
	case <-time.After(patience):
		s.t.Fatalf("%v does not end: %s", s.Options.Args, s.Output())
	}
	return s.ExitCode()
}

// stop ends the server with SIGTERM and checks that it was clean.
func (s *server) stop() {
	s.t.Helper()
	s.Signal(syscall.SIGTERM)
	if code := s.end(); code != 0 {
		s.t.Fatalf("exit code after SIGTERM = %d, want 0: %s", code, s.Output())
	}
}

// refused starts a server that must exit with code 1, and returns its output.
func (s *server) refused() string {
	s.t.Helper()
	s.Start()
	if code := s.end(); code != 1 {
		s.t.Fatalf("exit code = %d, want 1: %s", code, s.Output())
	}
	return s.Output()
}

// awaitText waits until the output of a command has a whole line with a text, and returns the rest of that line.
func awaitText(t testing.TB, command []string, output func() string, text string) string {
	t.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		_, rest, _ := strings.Cut(output(), text)
		if line, _, whole := strings.Cut(rest, "\n"); whole {
			return line
		}
	}
	t.Fatalf("%v: never said %q: %s", command, text, output())
	return ""
}
