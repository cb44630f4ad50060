package cli

import (
	"runtime/debug"
	"testing"
)

func TestTheVersionNamesTheCommit(t *testing.T) {
	const commit = "0123456789abcdef0123456789abcdef01234567"
	checkout := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: commit}, {Key: "vcs.modified", Value: modified}}
	}
	for _, c := range []struct {
		name, linked, module string
		settings             []debug.BuildSetting
		want                 string
	}{
		{"checkout", "dev", "v0.0.0-20260102030405-0123456789ab", checkout("false"), "dev (commit 0123456789ab)"},
		{"modified checkout", "dev", "v0.0.0-20260102030405-0123456789ab+dirty", checkout("true"), "dev (commit 0123456789ab, modified)"},
		{"checkout of a tag", "dev", "v1.2.0", checkout("false"), "v1.2.0 (commit 0123456789ab)"},
		{"go install of a commit", "dev", "v0.0.0-20260102030405-0123456789ab", nil, "dev (commit 0123456789ab)"},
		{"go install of a commit after a tag", "dev", "v1.2.1-0.20260102030405-0123456789ab", nil, "dev (commit 0123456789ab)"},
		{"go install of a tag", "dev", "v1.2.0", nil, "v1.2.0"},
		{"version from the linker", "1.2.0-debian", "v1.2.0", checkout("false"), "1.2.0-debian (commit 0123456789ab)"},
		{"nothing recorded", "dev", "(devel)", nil, "dev (commit unknown)"},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}
		if got := buildOf(c.linked, "", info).String(); got != c.want {
			t.Errorf("%s: version = %q, want %q", c.name, got, c.want)
		}
	}
	if got, want := buildOf("dev", commit+"-dirty", nil).String(), "dev (commit 0123456789ab, modified)"; got != want {
		t.Errorf("commit from the linker: version = %q, want %q", got, want)
	}
}
