package cli

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestGroupCommandsDoNotWaitForEachHibernatingShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=10s", "--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		const shards = 40
		client, ids, cmd := c.SDK(sdk.Options{}), c.Create("n/s", shards), new(cobra.Command)
		cmd.SetContext(t.Context())
		c.Fill(ids, 2)
		for _, id := range ids {
			c.Commit(id, "g", 1)
		}
		check := func(name string, run func() (int, error)) {
			c.AwaitHibernation(ids...)
			traffic := c.Measure(func() {
				if n, err := run(); n != shards || err != nil {
					t.Errorf("%s covered %d shards with the error %v, want %d", name, n, err, shards)
				}
			})
			if traffic.RoundTrips >= shards {
				t.Errorf("%s took %d round trips, want fewer than one for each of %d shards", name, traffic.RoundTrips, shards)
			}
		}
		check("reset", func() (int, error) {
			targets, err := resetTargets(cmd, client, "n/s", -1, sdk.FromLast(1))
			return len(targets), err
		})
		check("delete", func() (int, error) { return deleteGroupIn(t.Context(), client, "n/s", "g") })
	})
}
