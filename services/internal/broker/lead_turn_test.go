package broker_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

const electionsAtOnce = 128

// heldGrants is a catalog whose changes of shards wait for release once armed is set.
type heldGrants struct {
	kvstore.KV
	armed   atomic.Bool
	arrived atomic.Int32
	release chan struct{}
}

func (h *heldGrants) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if h.armed.Load() && strings.Contains(fmt.Sprint(t), "shards/") {
		h.arrived.Add(1)
		<-h.release
	}
	return h.KV.Commit(ctx, t)
}

func appendToEach(n *nodetest.Node, ids []meta.ShardID) func(context.Context, int) error {
	return func(ctx context.Context, i int) error {
		_, err := n.Send(ctx, ids[i], broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "x")})
		return err
	}
}

func TestElectionsTakeTurnsAtTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := &heldGrants{release: make(chan struct{})}
		n := nodetest.StartNode(t, nodetest.Options{Tune: intercept(kv, &kv.KV)})
		ids := brokertest.ManyStreams(n, electionsAtOnce+8, catalog.StreamConfig{})
		kv.armed.Store(true)
		together(t, len(ids), appendToEach(n, ids), func() {
			if got := kv.arrived.Load(); got != electionsAtOnce {
				t.Errorf("%d elections use the catalog at once, want %d", got, electionsAtOnce)
			}
			close(kv.release)
		})
	})
}

// After a power cut in periodic mode, each shard reads the bucket before it continues.
func TestElectionsThatWaitForTheBucketHoldUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{"--fsync=periodic"}})
		ids := brokertest.ManyStreams(n, electionsAtOnce, catalog.StreamConfig{})
		together(t, len(ids), appendToEach(n, ids), func() {})
		disk := n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepNone})
		n.Kill()
		n.Flags = append(n.Flags, "--test-boot-id=another boot")
		n.StartOn(disk)
		fresh := n.Create("logs/fresh")
		hanging := n.Faults.Hold(fault.Fault{})
		together(t, len(ids), appendToEach(n, ids), func() {
			defer hanging.Release()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := appendToEach(n, []meta.ShardID{fresh})(ctx, 0); err != nil {
				t.Errorf("append to a new stream while the bucket hangs: %v", err)
			}
		})
	})
}
