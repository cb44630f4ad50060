package recovery_test

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// loseCreation archives a record in a new stream, and leaves a stopped cluster whose recovered catalog lacks that stream.
func loseCreation(c *nodetest.Cluster, beforeRecovery func(meta.ShardID)) meta.ShardID {
	old := copyVolumes(c)
	id := c.Create("app/lost", 1)[0]
	c.Archive(id, "a")
	stopBrokers(c)
	old.putBack(c, false)
	beforeRecovery(id)
	c.Must(catalog.NoteRecovered(c.Context(), c.KV))
	return id
}

// Another broker may finish its comparison first, and serve while this one repeats the creation.
func TestARepeatedCreationNeverHasAnEmptyShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := loseCreation(c, func(meta.ShardID) {})
		recovered := c.KV.Revision()
		c.Start()
		for at := recovered; at <= c.KV.Revision(); at++ {
			for s, err := range c.Any().Catalog.EachStream(c.Context(), at) {
				c.Must(err)
				if s.Stream.Name == id.Stream && s.Shards[0].State == catalog.ShardCreated {
					t.Fatalf("at revision %d the archived shard has the row of a new one, want it stopped", at)
				}
			}
		}
		abandonStopped(c, c.Any(), id)
		c.Holds(id, "a")
	})
}

func TestACreationThatTwoBrokersRepeatLeavesNothingOut(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := loseCreation(c, func(meta.ShardID) {})
		c.Start()

		// This is the step of a broker that found the stream missing before the other had repeated its creation.
		cat := c.Any().Catalog
		late := catalog.StreamShards{Stream: catalog.StreamRow{Name: id.Stream, Incarnation: id.Incarnation}}
		c.Must(cat.Recreate(c.Context(), late))
		c.Delete(id)
		if err := cat.Recreate(c.Context(), late); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("recreating the deleted stream: %v, want not found", err)
		}
		if rows, err := cat.LeftOut(c.Context()); err != nil || len(rows) > 0 {
			t.Errorf("left-out streams = %v, %v, want none", rows, err)
		}
	})
}

func TestARecoveryKeepsAStreamThatARestoreLeftOut(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		cat, err := catalog.Open(c.Context(), c.KV, catalog.Options{Features: catalog.KnownFeatures()})
		c.Must(err)
		id := loseCreation(c, func(id meta.ShardID) {
			c.Must(cat.AddLeftOut(c.Context(), []catalog.LeftOut{{Name: id.Stream, Incarnation: id.Incarnation, Unproven: true}}))
		})
		c.Start()
		rows, err := cat.LeftOut(c.Context())
		if err != nil || len(rows) != 1 || rows[0].Name != id.Stream || !rows[0].Unproven {
			t.Errorf("left-out streams = %v, %v, want the row of %s unchanged", rows, err, id.Stream)
		}
	})
}
