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
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
)

// Rows: G3, G4, G5
func TestPositionsAndEndsWakeNoShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, servicetest.Options{Sleep: time.Minute})
		n := c.Nodes[0]
		id, unused := n.Create("logs/app"), n.Create("logs/unused")
		send := func(commit broker.Commit) error {
			return c.Do(t.Context(), func(b *broker.Broker) error { _, err := b.Commit(t.Context(), id, commit); return err })
		}
		c.Append(id, "a", "b", "c")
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
		n := servicetest.Start(t, servicetest.Options{Sleep: time.Minute})
		id := n.Create("logs/app")
		n.Append(id, "a")
		commit(alone(n), id, "g", 1)
		brokertest.AwaitHibernation(n, 10*time.Minute, id)
		for _, key := range n.Keys("manifests/") {
			if err := n.Bucket.Delete(t.Context(), []string{key}); err != nil {
				t.Fatal(err)
			}
		}
		if p, err := n.Broker.Positions(t.Context(), id, "g"); err == nil {
			t.Errorf("positions without a manifest = %+v, want an error", p)
		}
	})
}

func TestStampsNeedTheirFeature(t *testing.T) {
	n := servicetest.Start(t, servicetest.Options{NoFeatures: true})
	id := n.Create("logs/app")
	commit(alone(n), id, "g", 0)
	_, err := n.Broker.Commit(n.Context(), id, broker.Commit{Group: "g", Metadata: "note"})
	if refusal, ok := errors.AsType[*catalog.NotFinalized](err); !ok || refusal.Feature != catalog.FeatureGroupState {
		t.Errorf("error = %v, want one that names the feature", err)
	}
}
