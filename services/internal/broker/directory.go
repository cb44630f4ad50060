package broker

import (
	"fmt"

	"github.com/varve-io/varve/meta"
)

// ClusterName identifies the cluster to clients. It includes the generation, by which
// clients tell that a cluster may have been restored from theirs.
func (b *Broker) ClusterName() string {
	return fmt.Sprintf("%s.%d", b.opts.Log.Cluster, b.opts.Store.Ownership().Generation())
}

// Branch returns the cluster's [meta.BranchLineage].
func (b *Broker) Branch() meta.Lineage {
	return meta.BranchLineage(b.opts.Store.Ownership().Generation(), b.opts.Log.Cluster)
}

// KnownEnds returns a shard's ends as this broker's replica has them, without asking any
// other. They are zero if the shard is not open here.
func (b *Broker) KnownEnds(id meta.ShardID) Ends {
	s := b.shards.find(id)
	if s == nil {
		return Ends{}
	}
	return s.knownEnds()
}

// knownEnds is ends for a caller that does not hold the lock.
func (s *shard) knownEnds() Ends {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ends()
}
