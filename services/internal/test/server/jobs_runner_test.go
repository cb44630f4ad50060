package server_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The times in this file are simulated, so they do not depend on the machine.

func TestFailingAndHangingItemsHoldUpNoJob(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("n/s", 1)[0], "one")
		c.Settle()
		n := c.Any()
		queues := n.Node.Jobs.Queues()
		if len(queues) < 5 {
			t.Fatalf("the broker has the queues %v, want at least 5", queues)
		}
		for name, some := range queues {
			for _, q := range some {
				q.Add("hanging", func(ctx context.Context) error {
					<-ctx.Done()
					return ctx.Err()
				})
				for i := range 1000 {
					q.Add(fmt.Sprint("failing ", i), func(context.Context) error { return errors.New("broken") })
				}
				for _, when := range []string{"at first", "during their retries"} {
					var done atomic.Bool
					q.Add("healthy", func(context.Context) error {
						done.Store(true)
						return nil
					})
					c.Within(100*time.Millisecond, fmt.Sprintf("job %s finishes a healthy item %s", name, when), done.Load)
					time.Sleep(time.Second)
				}
			}
		}
		for _, s := range n.Node.Jobs.Statuses() {
			if loaded := queues[s.Name] != nil; loaded && (s.Failures < 1000 || s.Backlog == 0) {
				t.Errorf("status = %+v, want 1,000 failures and a backlog", s)
			} else if !loaded && s.Failures > 0 {
				t.Errorf("status = %+v, want no failure", s)
			}
		}
		wantQuickStop(c, n)
	})
}

func TestEveryJobStopsWhileTheBucketAndTheCatalogHang(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("n/s", 1)[0], "one")
		n := c.Any()
		defer c.BucketOutage()()
		defer c.CatalogOutage()()
		time.Sleep(6 * time.Minute) // Most jobs are in the middle of a pass then.
		wantQuickStop(c, n)
	})
}

// wantQuickStop ends the jobs of a broker, and checks that all have returned within a second.
func wantQuickStop(c *nodetest.Cluster, n *nodetest.Node) {
	jobs := n.Node.Jobs
	n.Node.Group.Stop()
	c.Within(time.Second, "no job runs", func() bool {
		return !slices.ContainsFunc(jobs.Statuses(), func(s job.Status) bool { return s.Running > 0 })
	})
}

func TestOnlyJobsThatCannotWorkAreStalled(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		c.Append(id, "one")
		stalled := func() (names []job.Name) {
			for _, n := range c.Running() {
				for _, s := range n.Node.Jobs.Statuses() {
					if s.Stalled {
						names = append(names, s.Name)
					}
				}
			}
			return names
		}
		c.Advance(2 * job.DefaultPatience)
		if names := stalled(); len(names) > 0 {
			t.Errorf("the jobs %v of an idle cluster are stalled, want none", names)
		}
		c.Append(id, "two")
		end := c.BucketOutage()
		c.Within(time.Hour, "archiving is stalled", func() bool {
			time.Sleep(time.Minute)
			return c.Leader(id).Scrape()[`varve_job_stalled{name="archive"}`] == 1
		})
		end()
		c.Within(10*time.Minute, "no job is stalled", func() bool { return len(stalled()) == 0 })
	})
}

func TestTheManualDescribesEveryJob(t *testing.T) {
	page, err := os.ReadFile("../../../../infra/docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Settle()
		for _, n := range c.Running() {
			for _, s := range n.Node.Jobs.Statuses() {
				if !strings.Contains(string(page), fmt.Sprintf("| `%s` |", s.Name)) {
					t.Errorf("runbook.md has no row for the job %s", s.Name)
				}
			}
		}
	})
}
