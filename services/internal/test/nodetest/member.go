package nodetest

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// This file imitates how the members of etcd affect calls. A call passes through the broker's own member
// and through the leader, and is as slow as the slower of them.

func (n *Node) index() int { return slices.Index(n.cluster.Nodes, n) }

// LeadsCatalog reports whether the broker's member is the catalog's leader. At first, none is.
func (n *Node) LeadsCatalog() bool { return n.cluster.catalogLeader.Load() == n }

// LeadCatalog makes the broker's member the catalog's leader.
func (n *Node) LeadCatalog() { n.cluster.catalogLeader.Store(n) }

// stallMember leaves reads, writes and watches unanswered. As in etcd, leases are still renewed.
func (n *Node) stallMember() (end func()) { return n.stalledMember.close() }

// loseElection replaces a leader that sends no heartbeats. The end of the fault does not undo that.
func (n *Node) loseElection() (end func()) {
	c := n.cluster
	c.catalogLeader.CompareAndSwap(n, c.Nodes[(n.index()+1)%len(c.Nodes)])
	return func() {}
}

// applied waits until the broker's member has caught up with the leader.
func (l *catalogLink) applied(ctx context.Context) bool {
	delay := l.node.memberDelay.Load()
	if leader := l.node.cluster.catalogLeader.Load(); leader != nil {
		delay = max(delay, leader.memberDelay.Load())
	}
	if delay > 0 {
		job.Sleep(ctx, time.Duration(delay))
	}
	return l.node.stalledMember.pass(ctx, l.process)
}

// Leads implements fitness.CatalogMember.
func (l *catalogLink) Leads() bool { return l.node.LeadsCatalog() }

// YieldLeadership implements fitness.CatalogMember.
func (l *catalogLink) YieldLeadership(_ context.Context, to []string) error {
	c := l.node.cluster
	c.catalogLeader.CompareAndSwap(l.node, c.Node(meta.BrokerID(to[0])))
	return nil
}
