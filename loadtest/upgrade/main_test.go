package main

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

func TestFlagsSelectChecks(t *testing.T) {
	releases := []gotest.Released{{Commit: "a", Level: 1}, {Commit: "b", Level: 4}, {Commit: "c", Level: 5}}
	for _, c := range []struct {
		commit, only string
		quick        bool
		want         []string // Nil stands for an error.
	}{
		{"", "rolling,full-stop,pages", false, []string{"c/rolling", "b/full-stop", "b/pages", "a/full-stop"}},
		{"", "rolling,full-stop,pages", true, []string{"c/rolling"}},
		{"", "open,manual-sh", true, []string{"c/open", "c/manual-sh"}},
		{"a", "", false, []string{"a/open", "a/restore", "a/settings", "a/golden", "a/full-stop", "a/waiting"}},
		{"a", "python", false, nil},
		{"unknown", "", false, nil},
		{"", "open,unknown", false, nil},
	} {
		plans, err := choose(releases, c.commit, c.only, c.quick)
		var got []string
		for _, p := range plans {
			for _, s := range p.steps {
				got = append(got, p.release.Commit+"/"+s.name)
			}
		}
		if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("-release=%s -only=%s -quick=%t selects %v with error %v, want %v", c.commit, c.only, c.quick, got, err, c.want)
		}
	}
}
