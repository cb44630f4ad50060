package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// A leader is held up at each of its requests to the bucket in turn, while another one is
// elected and archives the same records. What the old one sent arrives later: nobody ever
// reads it, it is swept, and from the bucket alone every record is there, once.
//
// Rows: T3, T13, T1, B29, B69, B70, B74
func TestT3_ALeaderHeldUpWhileItArchives(t *testing.T) {
	for step := 0; ; step++ {
		more := false
		t.Run(fmt.Sprint("request ", step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { more = heldUp(t, step) })
		})
		if t.Failed() || !more {
			if step < 2 {
				t.Errorf("it archived in %d requests", step)
			}
			return
		}
	}
}

func heldUp(t *testing.T, step int) bool {
	c := trio(t, servicetest.Options{Purge: 30 * time.Second})
	id := c.Nodes[0].Create("logs/app")
	c.Append(id, "0", "1")
	old := c.Leader(id)
	archives := func(c fault.Call) bool {
		// The journal is written in the background, maybe before the next record is replicated.
		return (c.Op == fault.Put || c.Op == fault.Delete) && !strings.HasPrefix(c.Key, "journal/")
	}
	hold := old.Faults.Hold(fault.Fault{Match: archives, Skip: step, Late: true})
	defer hold.Release()
	answered := make(chan error, 1)
	go func() {
		_, err := old.Send(old.Context(), id, broker.Append{Batch: servicetest.Batch(batch.NoProducer(), "2"), Level: replica.Archive})
		answered <- err
	}()
	select {
	case <-hold.Arrived():
	case err := <-answered:
		hold.Release()
		if err != nil {
			t.Error(err)
		}
		return false
	}
	cut(c, old, true)
	others := c.Without(old)
	others.Archive(id, "3")
	hold.Release()
	time.Sleep(time.Minute)
	want(t, others.Read(id, 0), "0", "1", "2", "3")
	cut(c, old, false)
	<-answered
	time.Sleep(brokertest.Size(10*time.Minute, 3*time.Minute))
	c.Archive(id, "4")
	time.Sleep(brokertest.Size(10*time.Minute, 3*time.Minute))
	want(t, c.Read(id, 0), "0", "1", "2", "3", "4")
	noGarbage(t, c, id)
	fromTheBucket(t, c, id, "0", "1", "2", "3", "4")
	return true
}

// noGarbage wants every segment of a shard to be named by its newest manifest.
func noGarbage(t *testing.T, c *servicetest.Cluster, id meta.ShardID) {
	t.Helper()
	d, err := c.Leader(id).Broker.Describe(t.Context(), id)
	if err != nil || d.Archive == nil {
		t.Fatalf("%+v, %v", d, err)
	}
	named := map[string]bool{}
	for _, s := range d.Archive.Segments {
		named[s.Key] = true
	}
	for _, key := range c.Nodes[0].Keys("streams/") {
		if strings.HasSuffix(key, ".seg") && !named[key] {
			t.Errorf("nothing names %s, and it was not swept", key)
		}
	}
}

// The leader dies between any two requests to the bucket, and again the next one, and so
// on: an idle shard gets its manifest all the same.
//
// Rows: T13, B70
func TestT13_LeadersThatDieWhileTheyArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, servicetest.Options{Purge: 30 * time.Second})
		id := c.Nodes[0].Create("logs/app")
		var values []string
		for step := range 6 {
			v := fmt.Sprint(step)
			c.Append(id, v)
			values = append(values, v)
			n := c.Leader(id)
			hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: []string{"streams/", "manifests/"}[step%2], Late: true})
			defer hold.Release()
			go func() {
				_, _ = n.Send(n.Context(), id, broker.Append{Batch: servicetest.Batch(batch.Producer{ID: int64(100 + step)}, v+"'"), Level: replica.Archive})
			}()
			<-hold.Arrived()
			values = append(values, v+"'")
			disk := n.Disk().KillClone()
			n.Kill()
			if step%3 == 0 {
				hold.Release()
			}
			time.Sleep(time.Duration(step) * 4 * time.Second)
			hold.Release()
			n.Restart(disk)
			time.Sleep(5 * time.Second)
		}
		c.Append(id, "last") // and nothing after it
		values = append(values, "last")
		time.Sleep(brokertest.Size(time.Hour, 15*time.Minute))
		want(t, c.Read(id, 0), values...)
		noGarbage(t, c, id)
		fromTheBucket(t, c, id, values...)
	})
}
