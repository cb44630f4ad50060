package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnOfflineStreamHidesOnlyItsOwnQueues(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=10s"}}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		c.Fill(c.Create("n/archived", 1), 1)
		_, err := client.Queue("n/archived", "q").Configure(t.Context(), sdk.QueueSettings{})
		c.Must(err)
		c.AwaitHibernation(c.Shard("n/archived", 0))
		c.Must(c.Nodes[0].Stop())
		c.Nodes[0].Start()
		c.Create("n/awake", 1)
		_, err = client.Queue("n/awake", "q").Configure(t.Context(), sdk.QueueSettings{})
		c.Must(err)
		defer c.BucketOutage()()
		all, err := (&remote{wait: 5 * time.Second}).allQueues(t.Context(), client, "")
		if len(all) != 1 || all[0].Stream != "n/awake" || err == nil || !strings.Contains(err.Error(), "n/archived") {
			t.Errorf("queues = %+v, %v, want that of n/awake and an error for n/archived", all, err)
		}
	})
}
