//go:build linux

package etcdkv_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/varve-io/varve/infra/testkit/leak"
	"github.com/varve-io/varve/meta/etcdkv"
)

// listening names this process's listening TCP sockets.
func listening(t *testing.T) (sockets []string) {
	t.Helper()
	mine := make(map[string]bool)
	fds, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && strings.HasPrefix(to, "socket:[") {
			mine[strings.Trim(to, "socket:[]")] = true
		}
	}
	for _, file := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			if f := strings.Fields(line); len(f) > 9 && f[3] == "0A" && mine[f[9]] {
				sockets = append(sockets, f[9])
			}
		}
	}
	return sockets
}

// A lone member opens no port and leaves no goroutine behind.
func TestLoneMemberIsQuiet(t *testing.T) {
	before := listening(t)
	running := goleak.IgnoreCurrent()
	s, err := etcdkv.Open(t.Context(), options(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	for _, socket := range listening(t) {
		if !slices.Contains(before, socket) {
			t.Error("it listens on a port")
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := leak.Find(running); err != nil {
		t.Error(err)
	}
}
