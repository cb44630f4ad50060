package storage_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal"
)

// A manifest trims a packed record while the log has space for its confirmation, but not for the
// slice mark that repeats the trim.
func TestATrimReachesASliceAfterTheLogWasFull(t *testing.T) {
	large := strings.Repeat("x", brokertest.SliceLimit)
	for name, then := range map[string]func(*nodetest.Node, meta.ShardID, func()){
		"the shard stays idle": func(_ *nodetest.Node, _ meta.ShardID, release func()) { release() },
		"a new leader archives a large tail": func(n *nodetest.Node, id meta.ShardID, _ func()) {
			n.Kill()
			n.Start()
			n.Archive(id, large)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startSlicing(t, options(1).With(nodetest.SmallLog(8<<20, 1<<20)))
				id := n.Create("logs/app")
				n.Archive(id, "0")
				manifests := func(c fault.Call) bool { return c.Op == fault.Put && strings.HasPrefix(c.Key, "manifests/") }
				n.Faults.Inject(fault.Fault{Match: manifests, Times: 1, Delay: 2 * time.Second})
				n.Append(id, large)
				if _, err := n.Broker.Trim(t.Context(), id, 1); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				release := reserveAllBut(t.Context(), n.Broker.Log(), 32<<10)
				time.Sleep(5 * time.Second)
				if m, v := newestInBucket(t, n, id), brokertest.ViewOf(t, n, id); m.Derived || m.StartOffset != 1 || v.Marks != 0 {
					t.Fatalf("the newest manifest is %+v with %d unconfirmed marks, want an object with start offset 1 and none", m, v.Marks)
				} else if v.Placed < v.ArchivedEnd {
					t.Error("the log does not show that the trim is unarchived")
				}
				then(n, id, release)
				time.Sleep(2 * brokertest.SliceAge)
				wantTrimCarried(t, n, id, 1)
			})
		})
	}
}

// reserveAllBut reserves the log's space for commands, except for once to twice the given size.
func reserveAllBut(ctx context.Context, log *wal.Log, bytes int64) (release func()) {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	var held []func()
	for {
		r, err := log.ReserveCommand(ctx, bytes)
		if err != nil {
			break
		}
		held = append(held, r)
	}
	held[0]()
	return func() {
		for _, r := range held {
			r()
		}
	}
}
