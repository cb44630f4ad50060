package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// This file has what a broker does when it is demoted.

// Fitness knows which brokers are demoted.
func (b *Broker) Fitness() *fitness.Monitor {
	return b.opts.Cluster.Fitness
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
