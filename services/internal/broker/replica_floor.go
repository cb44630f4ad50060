package broker

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// No shard is formed, woken or shrunk with fewer members than [Broker.MinReplicas]. Otherwise an outage or a
// drain could reduce a quorum to one disk. Only an abandon leaves fewer, and the leader then adds members as
// soon as there are brokers.

// TooFewBrokersAdvice says what to do in a cluster that has fewer brokers than replicas.
const TooFewBrokersAdvice = "start more brokers or, to shrink the cluster permanently, restart its brokers with a lower --replicas"

// ConfiguredReplicas returns the highest --replicas among the brokers, which all of them apply.
func (b *Broker) ConfiguredReplicas() int { return b.registry.Replicas() }

// ReplicasNotice says that this broker's --replicas does not apply, or is empty.
func (b *Broker) ReplicasNotice() string {
	if b.opts.Cluster.Copies == b.ConfiguredReplicas() {
		return ""
	}
	return fmt.Sprintf("its --replicas %d does not apply, because broker %s was last started with %d: "+
		"restart the brokers with the same value or, if that broker is gone for good, restart this one",
		b.opts.Cluster.Copies, b.registry.ReplicasSource(), b.ConfiguredReplicas())
}

// Replicas returns how many replicas each shard should have. That is --replicas, unless the cluster has never
// had so many brokers. A broker that is down or was removed does not lower it.
func (b *Broker) Replicas() int {
	return max(min(b.ConfiguredReplicas(), b.registry.EverStarted()), 1)
}

// MinReplicas returns a majority of [Broker.Replicas].
func (b *Broker) MinReplicas() int { return b.Replicas()/2 + 1 }

// Brokers returns the size of the cluster. Brokers that are down count if the shards need them.
func (b *Broker) Brokers() int { return max(len(b.registry.All()), b.Replicas()) }

// checkFirstMembers refuses to form or wake a shard with too few members.
func (b *Broker) checkFirstMembers(row catalog.ShardRow, members []meta.Member) error {
	if row.State == catalog.ShardFilling { // It cannot be granted at all, and that error says more.
		return nil
	}
	if len(members) >= b.MinReplicas() {
		return nil
	}
	return &meta.NoQuorum{Shard: row.ID, Waiting: []string{fmt.Sprintf(
		"more brokers, because it needs at least %d of its %d replicas and the cluster has %s: %s",
		b.MinReplicas(), b.Replicas(), unit.Count(len(members), "running broker"), TooFewBrokersAdvice)}}
}

// checkShrink refuses to take a shard below the least number of members. One that is below it may grow.
func (b *Broker) checkShrink(row catalog.ShardRow, members int) error {
	if members >= min(len(row.Members), b.MinReplicas()) {
		return nil
	}
	return meta.Invalidf("shard %s must keep at least %d of its %d replicas: move the replica to another broker, or restart the brokers with a lower --replicas",
		row.ID, b.MinReplicas(), b.Replicas())
}

// CheckDrain refuses to drain one of the registered brokers if the others could not hold enough replicas.
func (b *Broker) CheckDrain(id meta.BrokerID, registered []catalog.BrokerRow) error {
	if b.MinReplicas() == 1 { // A shard's only replica stays until another broker has taken it.
		return nil
	}
	if !slices.ContainsFunc(registered, func(r catalog.BrokerRow) bool { return r.ID == id }) {
		return nil // The catalog refuses that.
	}
	remaining := 0
	for _, r := range registered {
		if r.ID != id && !r.Draining {
			remaining++
		}
	}
	if remaining >= b.MinReplicas() {
		return nil
	}
	return meta.Invalidf("broker %s cannot be drained, because each shard must keep at least %d of its %d replicas and the drain would leave %s in service: %s",
		id, b.MinReplicas(), b.Replicas(), unit.Count(remaining, "broker"), TooFewBrokersAdvice)
}
