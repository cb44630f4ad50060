package recovery_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func wantPurgedError(t *testing.T, when string, err error) {
	t.Helper()
	if !errors.Is(err, meta.ErrNotFound) || !strings.Contains(err.Error(), "was purged") {
		t.Fatalf("undelete %s: error = %v, want one that says that the stream was purged", when, err)
	}
}

func TestUndeleteIsRefusedInEveryPhaseOfAPurge(t *testing.T) {
	for name, secret := range map[string]string{"packs": "secret", "segments": strings.Repeat("secret", 1000)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, brokertest.Compacting().WithFlags("--sweep-grace=1s"))
				id, live := n.Create("logs/app"), n.Create("logs/live")
				n.Append(id, secret)
				n.Append(live, "kept")
				time.Sleep(time.Minute)
				snap := brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
				n.Delete(id)
				time.Sleep(time.Minute)
				deletes := n.Faults.Hold(fault.Fault{Op: fault.Delete, Times: -1})
				if err := n.Broker.PurgeWhole(t.Context(), id.Stream); err != nil {
					t.Fatal(err)
				}
				refused := func(when string) {
					t.Helper()
					_, err := brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/live", true)
					wantPurgedError(t, when+", with replace", err)
					brokertest.Want(t, n.Read(live, 0), "kept")
					_, err = brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/app", false)
					wantPurgedError(t, when, err)
					if _, err := n.Catalog.Stream(t.Context(), id.Stream); !errors.Is(err, meta.ErrNotFound) {
						t.Fatalf("%s: looking up the purged stream: %v, want not found", when, err)
					}
				}
				refused("while the purge is open")
				deletes.Release()
				for wait := time.Second; wait < 30*time.Minute; wait *= 4 {
					time.Sleep(wait)
					refused("after another " + wait.String())
				}
				if checks, err := catalogtest.PurgeChecks(t.Context(), n.Catalog); err != nil || len(checks) > 0 {
					t.Errorf("checks = %v, %v; want the last undelete to have found none", checks, err)
				}
			})
		})
	}
}

func TestAPurgeEndsAnUndeleteThatIsCopying(t *testing.T) {
	o := nodetest.Options{Brokers: 3, Flags: []string{"--sweep-interval=10s", "--sweep-grace=1s"}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		id := c.Create("logs/app", 1)[0]
		c.Archive(id, "secret")
		c.Lead(c.Nodes[1], id)
		snap := brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
		c.Delete(id)
		hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "manifests/logs/copy", Times: 1})
		result := make(chan error, 1)
		go func() {
			_, err := brokertest.Undelete(t, n.Broker, snap, "logs/app", "logs/copy", false)
			result <- err
		}()
		<-hold.Arrived()
		if err := c.Nodes[2].Broker.PurgeWhole(t.Context(), id.Stream); err != nil {
			t.Fatal(err)
		}
		hold.Release()
		wantPurgedError(t, "during the purge", <-result)
		c.Within(time.Minute, "no object holds the records", func() bool {
			return len(brokertest.ObjectsHolding(t, c.Bucket, "secret")) == 0
		})
	})
}

func TestAPurgeLeavesACopyThatHasTakenRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, n := t.Context(), c.Nodes[0]
		id := c.Create("logs/app", 1)[0]
		c.Archive(id, "secret")
		u := snapshot.Undelete{Snapshot: brokertest.TakeSnapshot(t, n.Broker, n.Catalog).ID, Stream: id.Stream, As: meta.StreamName{Namespace: "logs", Name: "copy"}, Request: "once"}
		c.Delete(id)

		// An undelete was interrupted after it had opened the first of two shards.
		target, _, err := n.Catalog.Streams().Create(ctx, catalog.CreateStream{Name: u.As, Shards: 2, Request: u.Request, Filling: true})
		if err != nil {
			t.Fatal(err)
		}
		first, err := n.Catalog.Shard(ctx, target.Shard(0))
		if err == nil {
			_, err = n.Catalog.Shards().Filled(ctx, first, 0, 0, catalog.Base{})
		}
		if err != nil {
			t.Fatal(err)
		}
		c.Append(target.Shard(0), "acknowledged")

		if err := n.Broker.PurgeWhole(ctx, id.Stream); err != nil {
			t.Fatal(err)
		}
		_, err = n.Broker.Snapshots().Undelete(ctx, u)
		wantPurgedError(t, "after the purge", err)
		brokertest.Want(t, c.Read(target.Shard(0), 0), "acknowledged")
	})
}
