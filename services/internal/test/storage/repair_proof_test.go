package storage_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A corrupt log can be archived only up to the corruption, so a shorter healthy log saves more.
func TestAbandonPrefersTheLogThatIsReadableFurthest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, options(3))
		id := c.Nodes[0].Create("logs/app")
		values := brokertest.Numbered(c.Nodes.Append, id)
		corrupt, healthy, gone := brokertest.Roles(t, c, id)
		healthy.Kill()
		corrupt.Append(id, "late")
		if err := corrupt.Broker.Checkpoint(t.Context()); err != nil {
			t.Fatal(err)
		}
		var lost []meta.StorageID
		for _, n := range []*nodetest.Node{corrupt, gone} {
			self, _ := n.Broker.Identity()
			lost = append(lost, self.Storage)
			n.Kill()
		}
		brokertest.Corrupt(t, corrupt.Disk, "record-5.")
		corrupt.Start()
		healthy.Start()
		time.Sleep(time.Minute)
		if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) error {
			_, err := b.Abandon(t.Context(), id, lost, false)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		brokertest.Want(t, healthy.Read(id, 0), values...)
	})
}

// Healthy replicas of this broker's shards do not replace the log of another broker, whose
// disk was attached by mistake.
func TestOnlyTheBrokersOwnLogIsSalvagedAutomatically(t *testing.T) {
	for name, removed := range map[string][]string{
		"one superblock":   {"superblock.a"},
		"both superblocks": {"superblock.a", "superblock.b"},
		"all but the log":  {"superblock.a", "superblock.b", "storage-id", "run-state"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, options(3))
				id := c.Nodes[0].Create("logs/app")
				values := brokertest.Numbered(c.Nodes.Append, id)
				other := nodetest.New(t, options(1)).Nodes[0]
				other.ID = "other"
				other.Start()
				other.Append(other.Create("logs/only"), "the only replica")
				other.Kill()
				_, n, _ := brokertest.Roles(t, c, id)
				n.Kill()
				own := n.Disk
				n.SetDisk(other.Disk)
				remove := func(names []string) {
					for _, name := range names {
						if err := n.Disk.Remove(n.Data() + "/" + name); err != nil {
							t.Fatal(err)
						}
					}
				}
				remove(removed)
				err := n.TryStart()
				if err == nil || !strings.Contains(err.Error(), "not rebuilt automatically") || len(brokertest.FilesHolding(t, n.Disk, "the only replica")) == 0 {
					t.Fatalf("error = %v, want a refusal and the log unchanged", err)
				}
				n.SetDisk(own)
				remove(removed[:min(2, len(removed))])
				n.Start()
				awaitRebuilt(t, c, id, values)
			})
		})
	}
}
