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
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// A leader is held up at each of its requests to the bucket in turn, while another one is
// elected and archives the same records. What the old one sent arrives later: nobody ever
// reads it, it is swept, and from the bucket alone every record is there, once.
//
// Rows: T3, T13, T1, B29, B69, B70, B74
func TestT3_ALeaderHeldUpWhileItArchives(t *testing.T) {
	t.Run("packs", func(t *testing.T) { holdUpEachRequest(t) })
	t.Run("segments", func(t *testing.T) { holdUpEachRequest(t, segmentsOnly) })
}

func holdUpEachRequest(t *testing.T, flags ...string) {
	for step := 0; ; step++ {
		more := false
		t.Run(fmt.Sprint("request ", step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { more = heldUp(t, step, flags) })
		})
		if t.Failed() || !more {
			if step < 2 {
				t.Errorf("it archived in %d requests", step)
			}
			return
		}
	}
}

func heldUp(t *testing.T, step int, flags []string) bool {
	c := trio(t, nodetest.Options{Flags: []string{"--sweep-interval=30s", shortGrace}}.WithFlags(flags...))
	id := c.Nodes[0].Create("logs/app")
	c.Nodes.Append(id, "0", "1")
	old := c.Leader(id)
	archives := func(c fault.Call) bool {
		// The journal is written in the background, maybe before the next record is replicated.
		return (c.Op == fault.Put || c.Op == fault.Delete) && !strings.HasPrefix(c.Key, "journal/")
	}
	hold := old.Faults.Hold(fault.Fault{Match: archives, Skip: step, Late: true})
	defer hold.Release()
	answered := make(chan error, 1)
	go func() {
		_, err := old.Send(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "2"), Level: replica.Archive})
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
	others := c.Nodes.Without(old)
	others.Archive(id, "3")
	hold.Release()
	time.Sleep(time.Minute)
	want(t, others.Read(id, 0), "0", "1", "2", "3")
	cut(c, old, false)
	<-answered
	time.Sleep(time.Minute)
	c.Nodes.Archive(id, "4")
	time.Sleep(time.Minute)
	want(t, c.Nodes.Read(id, 0), "0", "1", "2", "3", "4")
	noGarbage(t, c, id)
	fromTheBucket(t, c, id, "0", "1", "2", "3", "4")
	return true
}

// noGarbage wants every segment of a shard to be named by its newest manifest.
func noGarbage(t *testing.T, c *nodetest.Cluster, id meta.ShardID) {
	t.Helper()
	d, err := c.Leader(id).Broker.Describe(t.Context(), id)
	if err != nil || d.Archive == nil {
		t.Fatalf("%+v, %v", d, err)
	}
	named := map[string]bool{}
	for _, s := range d.Archive.Segments {
		named[s.Key] = true
	}
	for _, key := range c.Keys("streams/") {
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
		c := trio(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, "--sweep-interval=30s", "--segment-age=1m"}})
		id := c.Nodes[0].Create("logs/app")
		var values []string
		for step := range 6 {
			v := fmt.Sprint(step)
			c.Nodes.Append(id, v)
			values = append(values, v)
			n := c.Leader(id)
			hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: []string{"streams/", "manifests/"}[step%2], Late: true})
			defer hold.Release()
			go func() {
				_, _ = n.Send(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.Producer{ID: int64(100 + step)}, v+"'"), Level: replica.Archive})
			}()
			<-hold.Arrived()
			values = append(values, v+"'")
			disk := n.Disk.KillClone()
			n.Kill()
			if step%3 == 0 {
				hold.Release()
			}
			time.Sleep(time.Duration(step) * 4 * time.Second)
			hold.Release()
			n.StartOn(disk)
			time.Sleep(5 * time.Second)
		}
		c.Nodes.Append(id, "last") // and nothing after it
		values = append(values, "last")
		time.Sleep(4 * time.Minute)
		want(t, c.Nodes.Read(id, 0), values...)
		noGarbage(t, c, id)
		fromTheBucket(t, c, id, values...)
	})
}
