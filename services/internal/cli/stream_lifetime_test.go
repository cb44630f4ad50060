package cli_test

import (
	"strings"
	"testing"
)

func TestStreamCloseAndExpiry(t *testing.T) {
	t.Parallel()
	s := dev(t, "--data", t.TempDir())
	misuse := func(want string, args ...string) {
		t.Helper()
		if r := varve(t, s.address, "", args...); r.code != 2 || !strings.Contains(r.err, want) {
			t.Errorf("varve %v = %+v, want exit code 2 and %q", args, r, want)
		}
	}
	good(t, s.address, "", "stream", "create", "m/s", "--ttl", "2d", "--content-type", "text/plain")
	good(t, s.address, "only\n", "append", "m/s")
	follower := begin(t, s.address, nil, "read", "m/s", "--follow", "--from", "earliest")
	has(t, follower.line(), "only")
	misuse("--yes", "stream", "close", "m/s")
	has(t, good(t, s.address, "", "stream", "close", "m/s", "--yes"), "closed m/s")
	if code := follower.end(); code != 0 {
		t.Errorf("the follower of a closed stream exits with %d, want 0", code)
	}
	has(t, good(t, s.address, "", "stream", "describe", "m/s"), "text/plain", "after 2d without", "closed")
	if r := varve(t, s.address, "more\n", "append", "m/s"); r.code == 0 {
		t.Errorf("an append to a closed stream = %+v, want a failure", r)
	}

	good(t, s.address, "", "stream", "create", "m/later", "--expires-at", "2999-01-02T03:04:05Z")
	has(t, good(t, s.address, "", "stream", "describe", "m/later"), "2999-01-02T03:04:05Z")
	misuse("has passed", "stream", "create", "m/x", "--expires-at", "2001-01-01")
	misuse("use --ttl", "stream", "create", "m/x", "--expires-at", "1h")
	misuse("exclude each other", "stream", "create", "m/x", "--ttl", "1h", "--expires-at", "2999-01-01")
	refuses(t, s.address, "--ttl", "stream", "create", "m/x", "--ttl", "1us")
}
