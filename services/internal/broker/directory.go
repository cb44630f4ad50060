package broker

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// ClusterName identifies the cluster to clients. It includes the generation, by which
// clients tell that a cluster may have been restored from theirs.
func (b *Broker) ClusterName() string {
	return fmt.Sprintf("%s.%d", b.opts.Log.Cluster, b.opts.Store.Generation())
}

// Registered returns the registered brokers, which the caller must not change, and a channel
// that is closed when they have been read from the catalog again.
func (b *Broker) Registered() ([]catalog.BrokerRow, <-chan struct{}) {
	n := &b.near
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.rows, n.changed
}

// announce wakes the callers of [Broker.Registered]. n.mu is held.
func (n *neighbours) announce() {
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// KnownEnds returns a shard's ends as this broker's replica has them, without asking any
// other. They are zero if the shard is not open here.
func (b *Broker) KnownEnds(id meta.ShardID) Ends {
	b.mu.RLock()
	s := b.find(id)
	b.mu.RUnlock()
	if s == nil {
		return Ends{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ends()
}
