package cli_test

import (
	"strings"
	"syscall"
	"testing"
)

// The last broker has no catalog, because its own member is not a majority.
func TestTheLastBrokerStopsWithoutWaitingForTheCatalog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	startTrusted := func() {
		t.Helper()
		c.start()
		for _, s := range c.servers {
			if strings.Contains(s.Output(), "has a new storage id") {
				t.Errorf("log of the next start = %s\nwant the broker to trust its data directory", s.Output())
			}
		}
	}
	good(t, c.all, "first\n", "append", "logs/app")
	for _, s := range c.servers {
		s.stop()
	}
	_, stopping, _ := strings.Cut(c.servers[2].Output(), "msg=stopping")
	has(t, stopping, "has no connection to a majority of the catalog's members")
	if strings.Contains(stopping, "the final checkpoint failed") {
		t.Errorf("log of the last broker = %s\nwant a final checkpoint without the catalog", stopping)
	}

	startTrusted()
	good(t, c.all, "second\n", "append", "logs/app")
	for _, s := range c.servers {
		s.Signal(syscall.SIGTERM)
	}
	for _, s := range c.servers {
		if code := s.end(); code != 0 {
			t.Errorf("exit code after SIGTERM to all brokers = %d, want 0: %s", code, s.Output())
		}
	}

	startTrusted()
	if got, want := good(t, c.all, "", "read", "logs/app", "--from", "start"), "first\nsecond\n"; got != want {
		t.Errorf("records after two stops = %q, want %q", got, want)
	}
	good(t, c.all, "", "cluster", "status", "--wait", "1m")
}
