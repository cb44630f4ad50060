package cli_test

import (
	"strings"
	"testing"
)

func TestFinalizeAllNamesTheBrokersThatAreDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "--test-features", "merge=2,pack=2")
	version, _, _ := strings.Cut(strings.TrimPrefix(good(t, "", "", "version"), "varve "), "\n")
	has(t, good(t, c.all, "", "cluster", "status"), "format level 6", "versioned-peers", version)
	for _, args := range [][]string{{"feature", "finalize"}, {"feature", "finalize", "--all", "merge"}} {
		if r := varve(t, c.all, "", args...); r.code != 2 {
			t.Errorf("varve %v: %+v, want exit code 2", args, r)
		}
	}

	c.servers[2].stop()
	c.until("down: broker-3", "feature", "list")
	refuses(t, c.all, "older release: broker-3; start them", "feature", "finalize", "--all")
	if list := good(t, c.all, "", "feature", "list"); strings.Count(list, "not finalized") != 2 {
		t.Errorf("after a refusal the features are\n%swant merge and pack not finalized", list)
	}

	forced := varve(t, c.all, "", "feature", "finalize", "--all", "--force")
	has(t, forced.out, "finalized merge", "finalized pack")
	has(t, forced.err, "finalized features: broker-3")
	if again := varve(t, c.all, "", "feature", "finalize", "--all"); forced.code != 0 || again.code != 0 {
		t.Errorf("with --force: %+v; repeated without: %+v; want exit code 0 from both", forced, again)
	}
}
