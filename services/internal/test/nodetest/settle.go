package nodetest

import (
	"context"
	"fmt"
	"slices"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// quietTime is longer than the second within which every scheduler notices that work is due.
const quietTime = 1100 * time.Millisecond

// Settle returns when no background job is due: none is running, the catalog knows which brokers
// run, and no log, catalog row or object has changed while every scheduler had a turn. That takes
// a little over a second of the test's time, or more. It does not wait for work that becomes due
// later, such as the next garbage collection; use [Cluster.Advance] for that.
//
// It fails the test if the cluster stays busy, as it does while an upload waits for the bucket.
func (c *Cluster) Settle() {
	c.T.Helper()
	c.sleep(0) // Otherwise the order of goroutines would decide whether the caller's last action costs a round.
	for deadline := time.Now().Add(Patience); ; {
		before := c.progress()
		c.sleep(quietTime)
		// Periodic jobs read the bucket even if they have nothing to do, so wait for a pause between them.
		for end := time.Now().Add(quietTime); c.requests.Load() > 0 && time.Now().Before(end); {
			c.sleep(10 * time.Millisecond)
		}
		busy := c.busy()
		if after := c.progress(); after != before {
			busy = fmt.Sprintf("it went from %+v to %+v", before, after)
		}
		if busy == "" {
			return
		}
		if time.Now().After(deadline) {
			c.T.Fatalf("the cluster did not settle within %v: %s", Patience, busy)
		}
	}
}

// Advance lets time pass, and then waits for the work that has become due.
func (c *Cluster) Advance(d time.Duration) {
	c.T.Helper()
	time.Sleep(d)
	c.Settle()
}

// Eventually waits until a condition holds, for at most [Patience].
func (c *Cluster) Eventually(what string, holds func() bool) {
	c.T.Helper()
	c.Within(Patience, what, holds)
}

// Within waits until a condition holds, and fails the test after limit.
func (c *Cluster) Within(limit time.Duration, what string, holds func() bool) {
	c.T.Helper()
	for began := time.Now(); !holds(); c.sleep(time.Millisecond + time.Since(began)/16) {
		if time.Since(began) > limit {
			c.T.Fatalf("waited %v for this condition: %s", limit, what)
		}
	}
}

// PauseJob keeps a job from running on any broker, also across restarts, until resume is called.
// It waits for the work that the job has begun.
func (c *Cluster) PauseJob(name job.Name) (resume func()) {
	c.T.Helper()
	if c.paused == nil {
		c.paused = map[job.Name]bool{}
	}
	c.paused[name] = true
	for _, n := range c.Nodes {
		n.jobs.Pause(name)
	}
	c.Eventually(fmt.Sprintf("the job %q is idle", name), func() bool { return !slices.Contains(c.runningJobs(), name) })
	return func() {
		delete(c.paused, name)
		for _, n := range c.Nodes {
			n.jobs.Resume(name)
		}
	}
}

// runningJobs leaves out the jobs of paused brokers, which cannot end until the broker resumes.
func (c *Cluster) runningJobs() (jobs []job.Name) {
	for _, n := range c.Nodes {
		if !n.paused.isClosed() {
			jobs = append(jobs, n.jobs.Running()...)
		}
	}
	return jobs
}

// sleep lets d pass. In a bubble it also lets everything run that is due at the last moment.
func (c *Cluster) sleep(d time.Duration) {
	time.Sleep(d)
	if c.synthetic {
		synctest.Wait()
	}
}

// progress counts the changes to everything that a cluster stores.
type progress struct {
	CatalogRevision          meta.Revision
	DiskWrites, BucketWrites int64
}

func (c *Cluster) progress() progress {
	p := progress{CatalogRevision: c.KV.Revision()}
	for _, n := range c.Running() {
		p.DiskWrites += n.process.diskWrites.Load()
		p.BucketWrites += n.process.bucketWrites.Load()
	}
	return p
}

// busy names work that is in progress, or returns "".
func (c *Cluster) busy() string {
	if jobs := c.runningJobs(); len(jobs) > 0 {
		return fmt.Sprintf("the jobs %v are running", jobs)
	}
	first := slices.IndexFunc(c.Nodes, (*Node).reachesCatalog)
	if first < 0 {
		return ""
	}
	rows, err := c.Nodes[first].Catalog.Brokers().List(context.Background())
	if err != nil {
		return err.Error()
	}
	for _, n := range c.Nodes {
		registered := slices.ContainsFunc(rows, func(row catalog.BrokerRow) bool { return row.ID == n.ID })
		if registered != n.reachesCatalog() {
			return fmt.Sprintf("broker %s: registered is %t, want %t", n.ID, registered, !registered)
		}
	}
	return ""
}

func (n *Node) reachesCatalog() bool {
	return n.Running() && !n.Exited() && !n.paused.isClosed() && !n.noCatalog.isClosed() && !n.stalledMember.isClosed()
}
