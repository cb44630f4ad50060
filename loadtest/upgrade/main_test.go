package main

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

func TestFlagsSelectChecks(t *testing.T) {
	releases := []gotest.Released{{Commit: "a", Level: 1}, {Commit: "b", Level: 2}, {Commit: "c", Level: 3}}
	for _, c := range []struct {
		commit, only string
		quick        bool
		want         []string // Nil stands for an error.
	}{
		{"", "rolling", false, []string{"c/rolling", "b/rolling", "a/rolling"}},
		{"", "open,rolling", true, []string{"c/open", "c/rolling", "b/open", "a/open"}},
		{"b", "", true, []string{"b/open", "b/restore", "b/settings", "b/golden"}},
		{"", "shards,python", false, []string{"c/python", "a/shards"}},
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
