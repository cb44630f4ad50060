package broker_test

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// pooled appends batches of one size that lie in a pool's memory, and spoils what comes back.
type pooled struct {
	c       *nodetest.Cluster
	members nodetest.Nodes
	id      meta.ShardID
	pool    batch.Pool
	sent    [][]byte // copies
	back    int      // buffers that came back
}

func newPooled(c *nodetest.Cluster) *pooled {
	p := &pooled{c: c, members: c.Nodes, id: c.Nodes[0].Create("logs/app")}
	c.Nodes.Read(p.id, 0)
	brokertest.AwaitReplicas(c, 10*time.Second, p.id)
	return p
}

// add appends some batches, and does not wait for their answers.
func (p *pooled) add() {
	n := p.c.Leader(p.id)
	for range 20 {
		b := nodetest.Batch(batch.NoProducer(), fmt.Sprintf("%1000d", len(p.sent)))
		p.sent = append(p.sent, b)
		a := broker.Append{
			Batch:  append(p.pool.Get(len(b))[:0], b...),
			Memory: broker.BatchMemory{Pool: &p.pool},
		}
		if err := n.Broker.Append(n.Cluster().Context(), p.id, a, func(broker.Result, error) {}); err != nil {
			p.c.T.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond) // each leaves in a message of its own
	}
	p.spoil()
}

// spoil has all brokers let go of what they can, and overwrites the values in it.
func (p *pooled) spoil() {
	for _, n := range p.members {
		n.Broker.Rest()
	}
	seen := map[*byte]bool{}
	for range p.sent {
		b := p.pool.Get(len(p.sent[0]))
		if seen[&b[0]] {
			p.c.T.Error("a buffer came back twice")
		}
		if seen[&b[0]] = true; slices.Max(b) > 0 {
			clear(b[batch.HeaderSize:])
			p.back++
		}
	}
}

// check compares each broker's log with what was sent.
func (p *pooled) check() {
	p.c.T.Helper()
	time.Sleep(time.Second)
	for _, n := range p.members {
		list, err := n.Broker.Log().Read(n.Broker.Number(p.id), 1, 1<<20)
		list = slices.DeleteFunc(list, func(e entry.Entry) bool { return e.Kind != entry.Batch })
		if !slices.EqualFunc(list, p.sent, func(e entry.Entry, b []byte) bool {
			return bytes.Equal(e.Payload[batch.HeaderSize:], b[batch.HeaderSize:])
		}) {
			p.c.T.Fatalf("the %d batches of broker %s are not the %d that were sent: %v", len(list), n.ID, len(p.sent), err)
		}
	}
}

func TestPooledBatchesLastUntilASlowFollowerHasThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// A small buffer leaves the batches in the queue of the sender.
		c := trio(t, nodetest.Options{SocketBuffer: 1 << 10})
		p := newPooled(c)
		for _, replaced := range []bool{false, true} {
			leader, slow, other := roles(t, c, p.id)
			release := c.Cut(leader, slow)
			if p.add(); replaced {
				c.Lead(other, p.id)
				p.add()
			}
			release()
			p.check()
		}
		for round := 0; p.back == 0; round++ { // a pool may drop anything
			if p.add(); round == 50 {
				t.Fatal("no buffer came back")
			}
		}
	})
}

// The others commit what is still in the queue of one log: the leader's, or a follower's.
func TestPooledBatchesLastUntilASlowDiskHasThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks []*vfstest.Fault
		p := newPooled(trio(t, nodetest.Options{}, func(n *nodetest.Node, o *node.Options) {
			disks = append(disks, vfstest.NewFault(o.FS))
			o.FS = disks[index(n)]
		}))
		for _, disk := range disks {
			release := disk.HoldSync(nil)
			p.add()
			release()
			p.check()
		}
	})
}

func TestPooledBatchesLastWhileOneCopyBecomesThreeAndOneAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Flags: []string{"--replicas=1"}}, withoutMover)
		p := newPooled(c)
		leader, one, two := roles(t, c, p.id)
		members := []meta.BrokerID{leader.ID}
		for _, joins := range []*nodetest.Node{one, two} {
			p.add()
			members = append(members, joins.ID)
			release, joined := c.Cut(leader, joins), make(chan error, 1)
			go func() {
				_, err := leader.Broker.Hold(t.Context(), p.id, members)
				joined <- err
			}()
			p.add()
			release()
			if err := <-joined; err != nil {
				t.Fatal(err)
			}
		}
		p.add()
		p.check()
		for n := 2; n > 0; n-- {
			if _, err := leader.Broker.Hold(t.Context(), p.id, members[:n]); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second) // its core sleeps, and wakes as one that was always alone
		p.members = c.Nodes.Without(one, two)
		p.add()
		p.check()
	})
}

func TestAnIdleReplicatedShardKeepsNoBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		b := nodetest.Batch(batch.NoProducer(), strings.Repeat("x", 1000))
		kept := weak.Make(&b[0])
		if _, err := c.Leader(id).Send(t.Context(), id, broker.Append{Batch: b}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		runtime.GC()
		runtime.GC() // empties the pools
		if kept.Value() != nil {
			t.Error("the last batch is still in memory")
		}
	})
}
