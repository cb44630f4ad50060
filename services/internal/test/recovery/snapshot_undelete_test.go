package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Entries that arrive during an upload lie between a manifest's archived range and its mark. The
// copy keeps that manifest's lineage, so its own marks must come after that mark.
func TestACopyIsArchivedAfterALateMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{"--shared-below=4KiB"}})
		id, large := n.Create("logs/app"), strings.Repeat("x", 4<<10)
		upload := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "streams/logs/app", Times: 1})
		go n.Archive(id, large)
		<-upload.Arrived()
		for range 10 {
			n.Append(id, large) // These stay in the log.
		}
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/logs/app", Times: -1, Before: bucket.ErrUnavailable})
		upload.Release()
		brokertest.Await(t, time.Minute, "the late mark", func() bool { return brokertest.ViewOf(t, n, id).Archived == 1 })
		copied, err := brokertest.Undelete(t, n.Broker, brokertest.TakeSnapshot(t, n.Broker, n.Catalog), "logs/app", "logs/copy", false)
		if err != nil {
			t.Fatal(err)
		}
		n.Archive(copied, "new")
		again, err := brokertest.Undelete(t, n.Broker, brokertest.TakeSnapshot(t, n.Broker, n.Catalog), "logs/copy", "logs/again", false)
		if err != nil {
			t.Fatal(err)
		}
		if got := n.Read(again, 0); !slices.Equal(got, []string{large, "new"}) {
			t.Errorf("archived records of the copy = %.20q, want the large one and the new one", got)
		}
	})
}

func TestEveryBrokerUndeletesTheShardsThatOthersLed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ids := c.Create("logs/app", 3)
		for i, id := range ids {
			c.Archive(id, "trimmed", "archived")
			c.Lead(c.Nodes[i], id)
			if _, err := c.Nodes[i].Broker.Trim(t.Context(), id, 1); err != nil {
				t.Fatal(err)
			}
			c.Append(id, fmt.Sprint("shard ", i))
		}
		snap := brokertest.TakeSnapshot(t, c.Nodes[0].Broker, c.Nodes[0].Catalog)
		c.Append(ids[1], "after the snapshot")
		c.Delete(ids[0])
		c.Settle()
		for _, n := range c.Nodes {
			copied, err := brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/by-"+string(n.ID), false)
			if err != nil {
				t.Fatalf("undelete by %s: %v", n.ID, err)
			}
			for i := range ids {
				copied.Shard = uint32(i)
				c.Archive(copied, "new")
				brokertest.Want(t, c.Read(copied, 1), "archived", fmt.Sprint("shard ", i), "new")
			}
		}
	})
}
