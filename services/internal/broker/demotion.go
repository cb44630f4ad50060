package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// Fitness knows which brokers are demoted. Without a cluster it is nil, which finds all fit.
func (b *Broker) Fitness() *fitness.Monitor {
	if b.opts.Cluster == nil {
		return nil
	}
	return b.opts.Cluster.Fitness
}

// Connected reports whether the connection for replication to another broker is open now.
func (b *Broker) Connected(id meta.BrokerID) bool {
	if exact, ok := b.network.(interface{ Connected(meta.BrokerID) bool }); ok {
		return exact.Connected(id)
	}
	return b.network.Reaches(id)
}

// StepAside hands the shards that are in use to fitter members. The controller moves all shards of a
// demoted broker without its help, but does not know for which of them clients are waiting.
func (b *Broker) StepAside(ctx context.Context) {
	if b.leading.Load() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leadTimeout)
	defer cancel()
	if err := b.handOver(ctx, b.placer.passToFitter); err != nil {
		b.opts.Logger.Debug("the controller moves a shard that this broker could not hand over", "error", err)
	}
}

// passToFitter is [placer.pass] for a shard that has a fitter member.
func (p *placer) passToFitter(ctx context.Context, id meta.ShardID) (meta.BrokerID, error) {
	b, f := p.b, p.b.Fitness()
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return "", err
	}
	next, ok := b.opts.Cluster.Successor(row, b.registry.All(), b.self.Broker)
	if !ok || f.Of(next).State.Rank() >= f.Own().State.Rank() || f.Verdict().SplitsOff(row.Members) {
		return "", nil
	}
	return p.pass(ctx, id)
}

// Replaceable reports whether other brokers can serve every request that this one can, and should.
func (b *Broker) Replaceable() bool {
	return b.Fitness().Sidelined() && b.ConfiguredReplicas() > 1 && b.leading.Load() == 0
}

// LogLacksDisk reports whether the log takes no append because the disk keeps it far below its
// budget. If other logs are full too, the cause is the bucket or the load.
func (b *Broker) LogLacksDisk() bool {
	free, _, limit := b.log.Room()
	return free == 0 && limit < b.log.Status().Budget/2 && !b.credit.AnyFull()
}

// suspects reports whether this broker may depose a leader that is still registered. That notices a
// kill before the lease expires.
func (p *placer) suspects(row catalog.ShardRow) bool {
	b := p.b
	if b.network.Reaches(row.Leader.Broker) {
		return false
	}
	if !b.registry.ReachesMajority(row.Members) || b.Fitness().HearsNone() {
		return false // This broker is cut off, or all brokers were until a moment ago.
	}
	return !b.Fitness().HasQuorum(row.Leader.Broker, row.Members)
}
