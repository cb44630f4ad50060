package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// What a follower missed comes in one message, which is larger than a file of its log.
func TestAFollowerWithSmallFilesCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: nodetest.SmallLog(64<<20, 256<<10)})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		_, behind, other := roles(t, c, id)
		cut(c, behind, true)
		for range 40 {
			c.Nodes.Append(id, strings.Repeat("x", 8<<10))
		}
		cut(c, behind, false)
		cut(c, other, true)
		if err := soon(c.Nodes, id, "needs the one that was behind"); err != nil {
			t.Fatal(err)
		}
	})
}

func TestFollowersTakeABatchNearTheLimitOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: nodetest.SmallLog(8<<20, 256<<10)})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		value := strings.Repeat("x", int(c.Leader(id).Broker.Log().MaxReserve())-1024)
		if err := soon(c.Nodes, id, value); err != nil {
			t.Fatal(err)
		}
		c.Nodes.Append(id, "last")
	})
}

func TestSmallTailsAreArchivedSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{segmentsOnly}, Tune: nodetest.SmallLog(8<<20, 256<<10)})
		hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: ".seg"})
		defer hold.Release()
		n.Append(n.Create("logs/first"), "x")
		synctest.Wait() // The first entries of the journal are not counted.
		n.Faults.ResetCounts()
		for i := 0; n.Faults.Count(fault.Put) == 0; i++ { // until the first round under pressure
			n.Append(n.Create(fmt.Sprint("logs/", i)), strings.Repeat("x", 24<<10))
			synctest.Wait()
		}
		if got := n.Faults.Count(fault.Put); got < 8 || got > 32 {
			t.Errorf("%d uploads are under way, want 8 to 32: %+v", got, n.Broker.Log().Status())
		}
	})
}
