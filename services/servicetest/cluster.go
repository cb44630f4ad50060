package servicetest

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Cluster is several nodes over one catalog and one bucket, each on a disk of its own.
type Cluster struct {
	T     testing.TB
	Peers *peer.Memory
	Nodes []*Node

	producers *atomic.Int64 // handed out by Append
}

// StartCluster runs nodes "a", "b", "c" and so on until the test ends. The disks are in
// memory. each may change what one of them is made of.
func StartCluster(t testing.TB, size int, o Options, each ...func(i int, o *Options)) *Cluster {
	t.Helper()
	o = o.withDefaults()
	c := &Cluster{T: t, Peers: &peer.Memory{}, producers: &atomic.Int64{}}
	for i := range size {
		one := o
		one.Peers, one.Mover, one.Survey, one.Capture, one.ID, one.FS = c.Peers, mover{c}, c.survey, c.capture, meta.BrokerID('a'+rune(i)), vfstest.NewMem(uint64(i+1))
		for _, change := range each {
			change(i, &one)
		}
		c.Nodes = append(c.Nodes, Start(t, one))
	}
	return c
}

// Without is the cluster as its other nodes are.
func (c *Cluster) Without(nodes ...*Node) *Cluster {
	rest := *c
	rest.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(nodes, n) })
	return &rest
}

// From is the cluster as a client sees it that asks another node first.
func (c *Cluster) From(first int) *Cluster {
	turned := *c
	first %= len(c.Nodes)
	turned.Nodes = slices.Concat(c.Nodes[first:], c.Nodes[:first])
	return &turned
}

// mover has a node change a shard's members.
type mover struct{ c *Cluster }

// Move is control.Mover's.
func (m mover) Move(ctx context.Context, leader catalog.BrokerRow, id meta.ShardID, members []meta.Member) error {
	if b := m.c.live(leader.ID); b != nil {
		return b.Move(ctx, id, members)
	}
	return meta.Errorf(meta.ErrUnavailable, "node %s does not run", leader.ID)
}

// survey is broker.Cluster's.
func (c *Cluster) survey(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*broker.Copy, error) {
	b := c.live(of.ID)
	if b == nil {
		return nil, meta.Errorf(meta.ErrUnavailable, "node %s does not run", of.ID)
	}
	d, err := b.Describe(ctx, id)
	if err != nil || !d.Held {
		return nil, err
	}
	return &broker.Copy{
		Member: d.Self, Whole: !d.Copy.Stranger && d.Copy.Role < replica.Stopped,
		Lineage: d.Copy.Lineage, Epoch: d.Copy.LastEpoch, Last: d.Copy.Last,
	}, nil
}

// capture is broker.Cluster's.
func (c *Cluster) capture(ctx context.Context, of catalog.BrokerRow, ids []meta.ShardID) ([]broker.Captured, error) {
	if b := c.live(of.ID); b != nil {
		return b.Capture(ctx, ids), nil
	}
	return nil, meta.Errorf(meta.ErrUnavailable, "node %s does not run", of.ID)
}

// live finds a broker that runs; nil for one that does not.
func (c *Cluster) live(id meta.BrokerID) *broker.Broker {
	for _, n := range c.Nodes {
		if n.ID == id {
			return n.Live()
		}
	}
	return nil
}

// Do calls a function with a broker until it returns no error that another one, or the
// same one later, may not: as a client does that follows leaders. For any goroutine.
func (c *Cluster) Do(ctx context.Context, f func(b *broker.Broker) error) error {
	err := meta.Errorf(meta.ErrUnavailable, "no broker runs")
	for at := 0; ; at++ {
		if b := c.Nodes[at%len(c.Nodes)].Live(); b != nil {
			err = f(b)
			var other *meta.NotLeader
			for hops := 0; errors.As(err, &other) && hops < 3; hops++ {
				if b = c.live(other.Leader); b == nil {
					break
				}
				err = f(b)
			}
			if err == nil || !errors.As(err, &other) && !errors.Is(err, meta.ErrUnavailable) && !broker.Waits(err) {
				return err
			}
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// Send appends a batch wherever the shard is led, and sends it again where its fate is
// unknown: it must have a producer, or it may be stored twice.
func (c *Cluster) Send(ctx context.Context, id meta.ShardID, a broker.Append) (r broker.Result, err error) {
	err = c.Do(ctx, func(b *broker.Broker) (err error) {
		again := a
		again.Batch = slices.Clone(a.Batch)
		r, err = SendTo(ctx, b, id, again)
		return err
	})
	return r, err
}

// Append stores values as one batch, once, wherever the shard is led, or fails the test.
func (c *Cluster) Append(id meta.ShardID, values ...string) broker.Result {
	c.T.Helper()
	return c.append(id, replica.Quorum, values)
}

// Archive is Append that is answered once the bucket has the records.
func (c *Cluster) Archive(id meta.ShardID, values ...string) broker.Result {
	c.T.Helper()
	return c.append(id, replica.Archive, values)
}

func (c *Cluster) append(id meta.ShardID, level replica.Level, values []string) broker.Result {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	p := batch.Producer{ID: 1<<40 + c.producers.Add(1)}
	r, err := c.Send(ctx, id, broker.Append{Batch: Batch(p, values...), Level: level})
	if err != nil {
		c.T.Fatalf("append %v: %v", values, err)
	}
	return r
}

// Read returns the values from an offset to the tail, or fails the test.
func (c *Cluster) Read(id meta.ShardID, from meta.Offset) (values []string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	err := c.Do(ctx, func(b *broker.Broker) (err error) {
		values, err = ReadFrom(ctx, b, id, from)
		return err
	})
	if err != nil {
		c.T.Fatalf("read %s from %d: %v", id, from, err)
	}
	return values
}

// Leader is the node that leads a shard as the catalog has it; nil when it does not run.
func (c *Cluster) Leader(id meta.ShardID) *Node {
	c.T.Helper()
	for _, n := range c.Nodes {
		if n.Broker == nil {
			continue
		}
		row, err := n.Catalog.Shard(n.Context(), id)
		if err != nil {
			c.T.Fatal(err)
		}
		for _, n := range c.Nodes {
			if n.ID == row.Leader.Broker && n.Broker != nil {
				return n
			}
		}
	}
	return nil
}

// Lead gives a shard's next epoch to a node, as a controller may, and waits until it
// leads, or fails the test.
func (c *Cluster) Lead(n *Node, id meta.ShardID) {
	c.T.Helper()
	if err := c.TryLead(n.Context(), n, id); err != nil {
		c.T.Fatalf("node %s does not lead %s: %v", n.ID, id, err)
	}
}

// TryLead is Lead that returns its error.
func (c *Cluster) TryLead(ctx context.Context, n *Node, id meta.ShardID) error {
	for why := error(nil); ; {
		row, err := n.Catalog.Shard(ctx, id)
		self, boot := n.Broker.Identity()
		if err == nil && (row.Leader != self || row.Boot != boot) {
			row, err = n.Catalog.Shards().Grant(ctx, row, self, boot, nil)
		}
		if err == nil {
			_, err = n.Broker.Lead(ctx, id)
		}
		if err == nil {
			// A former leader serves its old epoch until it hears of a later one.
			if v, _ := n.Broker.ReplicaView(id); v.LastEpoch >= row.Epoch {
				return nil
			}
			err = meta.Errorf(meta.ErrUnavailable, "node %s has not opened epoch %d", n.ID, row.Epoch)
		}
		if ctx.Err() != nil {
			return errors.Join(why, err)
		}
		why = err
		time.Sleep(20 * time.Millisecond)
	}
}
