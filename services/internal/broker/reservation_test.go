package broker_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A broker follows the brokers that follow it. If it kept space in its log reserved while it waits
// for them, they could all wait for each other.

// together starts count calls of f, runs meanwhile once all of them are blocked, and reports the
// calls that fail or take more than a minute.
func together(t *testing.T, count int, f func(ctx context.Context, i int) error, meanwhile func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var calls sync.WaitGroup
	var failed atomic.Int64
	var last atomic.Pointer[error]
	for i := range count {
		calls.Go(func() {
			if err := f(ctx, i); err != nil {
				failed.Add(1)
				last.Store(&err)
			}
		})
	}
	synctest.Wait()
	meanwhile()
	calls.Wait()
	if n := failed.Load(); n > 0 {
		t.Errorf("%d of %d calls failed, for example with: %v", n, count, *last.Load())
	}
}

func TestManyShardsOpenAtOnceAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, brokertest.Slicing(nodetest.Options{Tune: nodetest.SmallLog(6<<20, 1<<20)}))
		ids := brokertest.ManyStreams(c.Nodes[0], nodetest.Sized(144, 48), catalog.StreamConfig{})
		for _, id := range ids {
			c.Nodes.Append(id, "first")
		}
		time.Sleep(2 * brokertest.SliceAge)
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		time.Sleep(2 * time.Second)
		together(t, len(ids), func(ctx context.Context, i int) error {
			_, err := c.Nodes.Send(ctx, ids[i], broker.Append{Batch: nodetest.Batch(batch.Producer{ID: 1 << 30}, "second"), Level: replica.Archive})
			return err
		}, func() {})
	})
}

func TestWaitingForAQuorumReservesNoSpace(t *testing.T) {
	for _, waiting := range []string{"command", "opening"} {
		t.Run(waiting, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Brokers: 2, Flags: []string{"--replicas=2"}})
				n := c.Nodes[0]
				ids := brokertest.ManyStreams(n, 4, catalog.StreamConfig{})
				for _, id := range ids {
					c.Nodes.Append(id, "first")
					c.Lead(n, id)
				}
				if waiting == "opening" {
					n.Kill()
					n.Start()
				}
				time.Sleep(time.Second)
				cut(c, n, true)
				together(t, len(ids), func(ctx context.Context, i int) error {
					return c.Nodes.Do(ctx, func(b *broker.Broker) error {
						_, err := b.Fence(ctx, ids[i], "token", false)
						return err
					})
				}, func() {
					if got := n.Broker.Log().Status().Reserved; got != 0 {
						t.Errorf("bytes reserved while the follower is unreachable = %d, want 0", got)
					}
					cut(c, n, false)
				})
			})
		})
	}
}

func TestAppendsThatWaitForFollowersLeaveSpaceForOtherLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 2, Flags: []string{"--replicas=2"}, Tune: nodetest.SmallLog(2<<20, 256<<10)})
		ids := brokertest.ManyStreams(c.Nodes[0], 2, catalog.StreamConfig{})
		for i, id := range ids {
			c.Nodes.Append(id, "first")
			c.Lead(c.Nodes[i], id)
		}
		cut(c, c.Nodes[0], true)
		value := strings.Repeat("x", 16<<10)
		together(t, 160, func(ctx context.Context, i int) error {
			_, err := c.Nodes[i%2].Send(ctx, ids[i%2], broker.Append{Batch: nodetest.Batch(batch.NoProducer(), value)})
			return err
		}, func() { cut(c, c.Nodes[0], false) })
	})
}

// Openings that wait for a full log all wake up together. The space for a mark must not admit more
// than one of them.
func TestWaitingOpeningsDoNotShareTheSpaceForAMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := nodetest.Start(t, nodetest.Options{Tune: nodetest.SmallLog(6<<20, 1<<20)}).Nodes[0].Broker
		const base = 64 << 10
		release, err := b.ReserveOpening(t.Context(), base) // The log adjusts its slack to this size.
		if err != nil {
			t.Fatal(err)
		}
		release()
		var filling []func()
		full, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for full.Err() == nil {
			if release, err := b.Log().ReserveCommand(full, base/4); err == nil {
				filling = append(filling, release)
			}
		}

		ctx, end := context.WithCancel(t.Context())
		var openings sync.WaitGroup
		var admitted atomic.Int32
		for range 32 {
			openings.Go(func() {
				if release, err := b.ReserveOpening(ctx, base); err == nil {
					admitted.Add(1)
					<-ctx.Done()
					release()
				}
			})
		}
		for synctest.Wait(); admitted.Load() == 0 && len(filling) > 0; synctest.Wait() {
			filling[0]()
			filling = filling[1:]
		}
		if got := admitted.Load(); got != 1 {
			t.Errorf("%d openings were admitted into the space for one opening and a mark, want 1", got)
		}
		end()
		openings.Wait()
		for _, release := range filling {
			release()
		}
	})
}
