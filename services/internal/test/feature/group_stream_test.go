package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAGroupCommitsTheEndOfAClosedStreamAndStays(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/jobs", 2), 10)
		client := c.SDK(sdk.Options{})
		workers := []*worker{startWorker(t, client, "n/jobs", sdk.GroupOptions{}, taking(time.Second))}
		time.Sleep(5 * time.Second)
		if _, err := client.CloseStream(t.Context(), "n/jobs"); err != nil {
			t.Fatal(err)
		}
		awaitCommitted(c, 20, workers...)
		workers = append(workers, startWorker(t, client, "n/jobs", sdk.GroupOptions{}, nil))
		c.Advance(time.Minute)
		wantHandled(t, 20, workers...)
		if g, lag := describeGroup(t, client); len(g.GetMembers()) != 2 || lag != 0 {
			t.Errorf("the group has %d members and a lag of %d, want 2 and 0", len(g.GetMembers()), lag)
		}
		for i, w := range workers {
			w.with(func() {
				if len(w.owned) != 1 || len(w.errs)+len(w.problems) > 0 {
					t.Errorf("worker %d has %d shards and the errors %v, %v, want 1 and none", i, len(w.owned), w.errs, w.problems)
				}
			})
		}
	})
}

func TestAGroupReadsTheShardsThatAStreamGains(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("n/s", 1)
		c.Fill(ids, 1)
		seen := map[uint32]bool{}
		for r, err := range c.SDK(sdk.Options{}).Group("n/s", "g").Records(c.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			if len(seen) == 0 {
				ids = c.Grow("n/s", 3)
				c.Fill(ids, 1)
			}
			if seen[r.Shard] = true; len(seen) == 3 {
				break
			}
		}
		if len(seen) != 3 {
			t.Errorf("shards with records = %v, want all three", seen)
		}
	})
}

func TestAGroupThatBeganAtTheTailSkipsNothingInNewShards(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/s", 1), 5)
		w := startWorker(t, c.SDK(sdk.Options{}), "n/s", sdk.GroupOptions{Start: sdk.FromTail()}, nil)
		time.Sleep(5500 * time.Millisecond)
		c.Fill(c.Grow("n/s", 3), 2)
		c.Within(2*time.Second, "the group gets the six new records", func() bool {
			all, _ := handled(w)
			return all == 6
		})
	})
}
