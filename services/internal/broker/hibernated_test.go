package broker_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: G3, G4, G5
func TestPositionsAndEndsWakeNoShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Flags: []string{"--hibernate-after=1m"}})
		n := c.Nodes[0]
		id, unused := n.Create("logs/app"), n.Create("logs/unused")
		send := func(commit broker.Commit) error {
			return c.Nodes.Do(t.Context(), func(b *broker.Broker) error { _, err := b.Commit(t.Context(), id, commit); return err })
		}
		c.Nodes.Append(id, "a", "b", "c")
		stamped := broker.Commit{Group: "g", Offset: 2, Stamp: entry.Stamp{Lineage: 1, Generation: 5}, Metadata: "note", LeaderEpoch: 4}
		for range 60 { // Polling and unchanged commits do not keep the shard awake.
			if err := send(stamped); err != nil || reached(c, id, "g") != 2 {
				t.Fatalf("commit: %v", err)
			}
			time.Sleep(7 * time.Second)
		}
		for _, n := range c.Nodes {
			p, err := n.Broker.Positions(t.Context(), id, "")
			if err != nil || len(p.Groups) != 1 || p.Groups[0].Metadata != "note" || p.Groups[0].LeaderEpoch != 4 || p.Tail != 3 {
				t.Errorf("positions = %+v, %v, want the commit and a tail of 3", p, err)
			}
			if ends, err := n.Broker.Ends(t.Context(), id); err != nil || ends != p.Ends {
				t.Errorf("ends = %+v, %v, want %+v", ends, err, p.Ends)
			}
			if p, err := n.Broker.Positions(t.Context(), unused, ""); err != nil || len(p.Groups) != 0 || p.Lineage == 0 {
				t.Errorf("positions of an unused shard = %+v, %v", p, err)
			}
		}
		row, _ := n.Catalog.Shard(t.Context(), id)
		if other, _ := n.Catalog.Shard(t.Context(), unused); row.State != catalog.ShardHibernating || other.State != catalog.ShardCreated {
			t.Errorf("the shards are %s and %s, want hibernating and created", row.State, other.State)
		}
		stamped.Offset, stamped.Stamp.Generation = 3, 4
		if err := send(stamped); !errors.As(err, new(*replica.StaleStamp)) {
			t.Errorf("a lower stamp after hibernation got %v", err)
		}
	})
}

// Rows: G4
func TestUnreadablePositionsAreAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{"--hibernate-after=1m"}})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Append(id, "a")
		commit(c, id, "g", 1)
		brokertest.AwaitHibernation(n, 10*time.Minute, id)
		n.Kill() // It has cached what it wrote.
		brokertest.RemoveObjects(n, append(c.Keys("manifests/"), c.Keys("packs/")...)...)
		n.Start()
		if p, err := n.Broker.Positions(t.Context(), id, "g"); err == nil {
			t.Errorf("positions without a manifest = %+v, want an error", p)
		}
	})
}
