package cli_test

import (
	"strings"
	"testing"
)

func TestStreamListShowsFolders(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	for _, name := range []string{"app/inbox", "app/users/ada/1", "app/users/bob"} {
		good(t, s.address, "a\n", "append", name)
	}
	for args, want := range map[string][]string{
		"ls --folders --prefix ap":                  {"app/ folder"},
		"stream list app --folders":                 {"app/inbox shards 1", "app/users/ folder"},
		"stream list app --folders --prefix users/": {"app/users/ada/ folder", "app/users/bob shards 1"},
		"ls --folders --prefix app/users/ --json":   {`{"folder":"app/users/ada/"}`, `"name":"app/users/bob"`},
		"stream list app --prefix users/":           {"app/users/ada/1 shards 1", "app/users/bob shards 1"},
	} {
		lines := strings.Split(strings.TrimSpace(good(t, s.address, "", strings.Fields(args)...)), "\n")
		if len(lines) != len(want) {
			t.Errorf("%s prints %q, want %d lines", args, lines, len(want))
			continue
		}
		for i, line := range lines {
			has(t, strings.Join(strings.Fields(line), " "), want[i])
		}
	}
}
