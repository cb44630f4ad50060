package broker_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// A leader that was cut off comes back with an entry that nobody else has. The power goes
// before each thing that it does to its disk while it cuts that entry and copies what came
// in its place; and once more later, since the second start is what counts.
//
// Rows: E13, E1, B21
func TestE13_PowerCutsWhileTheLogIsCut(t *testing.T) {
	for step := 1; ; step++ {
		more := false
		t.Run(fmt.Sprint("change ", step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { more = cutWhileCutting(t, step) })
		})
		if t.Failed() || !more {
			if step < 3 {
				t.Errorf("it cut its log with %d changes of the disk", step-1)
			}
			return
		}
	}
}

func cutWhileCutting(t *testing.T, step int) bool {
	disks := make([]*vfstest.Fault, 3)
	c := trio(t, nodetest.Options{}, func(n *nodetest.Node, o *node.Options) {
		disks[index(n)] = vfstest.NewFault(o.FS)
		o.FS = disks[index(n)]
	})
	id := c.Nodes[0].Create("logs/app")
	c.Nodes.Append(id, "0")
	old := c.Leader(id)
	disk := old.Disk
	cut(c, old, true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := old.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "nobody else has this")}); err == nil {
		t.Fatal("acknowledged by nobody")
	}
	c.Nodes.Without(old).Append(id, "1")
	time.Sleep(time.Second)

	var (
		mu      sync.Mutex
		left    *vfstest.Mem
		changes int
	)
	disks[index(old)].Hook(func(o vfstest.Op) {
		mu.Lock()
		defer mu.Unlock()
		if o.Kind.Changes() {
			if changes++; changes == step {
				left = disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepSectors, Names: vfstest.KeepSectors, Seed: uint64(step)})
			}
		}
	}, nil)
	cut(c, old, false)
	for range 20 {
		time.Sleep(10 * time.Millisecond)
		mu.Lock()
		reached := left != nil
		mu.Unlock()
		if !reached {
			continue
		}
		old.Kill()
		for range 2 {
			old.StartOn(left)
			time.Sleep(5 * time.Second)
			c.Lead(old, id)
			want(t, old.Read(id, 0), "0", "1")
			left = old.Disk.CrashClone(vfstest.CrashOptions{})
			old.Kill()
		}
		old.StartOn(left)
		c.Nodes.Append(id, "2")
		want(t, c.Nodes.Read(id, 0), "0", "1", "2")
		return true
	}
	return false
}
