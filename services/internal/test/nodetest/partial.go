package nodetest

import (
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// A PartialFault leaves a broker running, but takes a part of its machine away.
type PartialFault struct {
	Name string
	// Part is the one for which the broker is demoted. It is empty if the broker exits, or overcomes the fault.
	Part  fitness.Part
	Begin func(*Node) (end func())
}

// PartialFaults lists the faults of one broker that the others must make up for. Each broker counts as
// a member of the catalog, so faults of its disk and its links also affect its calls to the catalog.
func PartialFaults() []PartialFault {
	return []PartialFault{
		{"stalled disk", fitness.Disk, func(n *Node) func() { return all(n.disk.stalled.close(), n.stallMember(), n.loseElection()) }},
		{"stalled disk of the log", fitness.Disk, func(n *Node) func() { return n.disk.stalled.close() }},
		{"syncs of a second", fitness.Disk, func(n *Node) func() {
			return all(raise(&n.disk.syncDelay, time.Second), raise(&n.memberDelay, time.Second/2))
		}},
		{"full disk", fitness.Disk, func(n *Node) func() {
			n.Disk.SetCapacity(1)
			return func() { n.Disk.SetCapacity(0) }
		}},
		{"write errors", "", func(n *Node) func() {
			n.disk.broken.Store(true)
			return func() { n.disk.broken.Store(false) }
		}},

		{"refusing bucket", fitness.Bucket, injected(fault.Fault{Times: -1, Before: bucket.ErrDenied})},
		{"silent bucket", fitness.Bucket, injected(fault.Fault{Times: -1, Delay: 30 * time.Second, Before: bucket.ErrUnavailable})},
		{"one silent connection to the bucket", "", injected(fault.Fault{Op: fault.Put, Delay: 15 * time.Second, Before: bucket.ErrUnknown})},
		{"bucket a hundred times slower", fitness.Bucket, injected(fault.Fault{Times: -1, Delay: 6 * time.Second})},
		{"bucket twenty times slower", fitness.Bucket, injected(fault.Fault{Times: -1, Delay: time.Second})},

		{"one cut link", fitness.Network, func(n *Node) func() {
			c := n.cluster
			next := c.Nodes[(n.index()+1)%len(c.Nodes)]
			return all(c.Cut(n, next), c.Cut(next, n))
		}},
		{"all links cut", fitness.Network, (*Node).Isolate},
		{"cannot dial out", fitness.Network, onEachLink(func(n, other *Node) func() { return n.cluster.network.Block(n.host, other.host) })},
		{"cannot be dialed", fitness.Network, onEachLink(func(n, other *Node) func() { return n.cluster.network.Block(other.host, n.host) })},
		{"400 ms on all links", fitness.Network, func(n *Node) func() {
			const delay = 400 * time.Millisecond
			slow := onEachLink(func(n, other *Node) func() { return n.cluster.network.Slow(n.host, other.host, delay) })
			return all(slow(n), raise(&n.memberDelay, delay))
		}},

		{"defragmenting member", fitness.Catalog, (*Node).stallMember},
		{"member that receives a copy", fitness.Catalog, func(n *Node) func() { return all(n.stallMember(), n.loseElection()) }},
		{"member that is cut off", fitness.Catalog, func(n *Node) func() { return all(n.CutCatalog(), n.loseElection()) }},
	}
}

func injected(f fault.Fault) func(*Node) func() {
	return func(n *Node) func() { return n.Faults.Inject(f) }
}

func onEachLink(begin func(n, other *Node) func()) func(*Node) func() {
	return func(n *Node) func() {
		var ends []func()
		for _, other := range n.cluster.Nodes {
			if other != n {
				ends = append(ends, begin(n, other))
			}
		}
		return all(ends...)
	}
}

func raise(delay *atomic.Int64, by time.Duration) (end func()) {
	delay.Add(int64(by))
	return func() { delay.Add(-int64(by)) }
}

// SlowSyncs adds a delay to every sync of the broker's log until end is called.
func (n *Node) SlowSyncs(by time.Duration) (end func()) { return raise(&n.disk.syncDelay, by) }
