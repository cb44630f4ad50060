package broker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A disk that is full long before the budget is reached is a smaller budget.

const diskFile = 256 << 10

func largeBudget() nodetest.Options {
	return nodetest.Options{Tune: nodetest.SmallLog(1024*diskFile, diskFile)}
}

// insist appends a hundred records, each of which may be refused for a few seconds, and reads them back.
func insist(t *testing.T, n *nodetest.Node, id meta.ShardID, stored ...string) {
	t.Helper()
	for refused := 0; len(stored) < 100; time.Sleep(20 * time.Millisecond) {
		v := fmt.Sprintf("%d %s", len(stored), strings.Repeat("x", 48<<10))
		_, err := n.Send(n.Cluster().Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), v)})
		if err == nil {
			stored, refused = append(stored, v), 0
			continue
		}
		if refused++; refused > 3 || !errors.Is(err, meta.ErrExhausted) {
			t.Fatalf("after %d records: %v; %+v", len(stored), err, n.Broker.Log().Status())
		}
		time.Sleep(time.Second)
	}
	want(t, n.Read(id, 0), stored...)
}

// Rows: W4
func TestW4_FullDiskIsRelievedByArchiving(t *testing.T) {
	for _, files := range []int64{3, 4, 5, 12} {
		t.Run(fmt.Sprint(files, " files"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, largeBudget())
				n.Disk.SetCapacity(files*diskFile + 200<<10)
				insist(t, n, n.Create("logs/app"))
				synctest.Wait()
				before := n.Broker.Log().Status().Bytes
				n.Disk.SetCapacity((files+2)*diskFile + 200<<10)
				time.Sleep(time.Minute)
				if st := n.Broker.Log().Status(); st.Bytes > before {
					t.Fatalf("an idle log took the little that was freed, which a bucket may need: %+v", st)
				}
				n.Disk.SetCapacity(0)
				time.Sleep(time.Minute)
				if st := n.Broker.Log().Status(); st.Limit != st.Budget {
					t.Fatalf("the disk has room again: %+v", st)
				}
			})
		})
	}
}

// Rows: W4
func TestW4_FollowersWithFullDisks(t *testing.T) {
	for _, files := range nodetest.Sized([]int64{4, 5, 12}, []int64{4}) {
		t.Run(fmt.Sprint(files, " files"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := trio(t, largeBudget())
				id := c.Nodes[0].Create("logs/app")
				c.Nodes.Append(id, "first")
				leader, a, b := roles(t, c, id)
				a.Disk.SetCapacity(files*diskFile + 200<<10)
				b.Disk.SetCapacity(files*diskFile + 200<<10)
				insist(t, leader, id, "first")
				var burst sync.WaitGroup
				for range 100 {
					burst.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
						defer cancel()
						if _, err := leader.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), strings.Repeat("x", 48<<10))}); err != nil {
							t.Error(err)
						}
					})
				}
				burst.Wait()
			})
		})
	}
}

// Rows: W4
func TestW4_BatchTooLargeForTheDiskKeepsNoOtherOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, largeBudget())
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Disk.SetCapacity(8 * diskFile)
		_, err := n.Send(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), strings.Repeat("x", 238<<10))})
		isErr(t, err, meta.ErrExhausted)
		if n.Broker.Log().TryReserve(238<<10) != nil { // and nobody stays to hear why
			t.Fatal("there is room")
		}
		insist(t, n, id)
	})
}
