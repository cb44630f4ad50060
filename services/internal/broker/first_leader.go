package broker

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// manyShards is the number of shards from which one more leadership hardly changes a broker's load.
const manyShards = 256

// firstEpoch places a shard that is created together with its first record. It leaves the row as it is
// if the known brokers are too few, because the election reads their list again.
func (p *placer) firstEpoch(row catalog.ShardRow) (catalog.ShardRow, error) {
	b := p.b
	if b.closing.Load() || b.registry.CutOff() {
		return row, nil
	}
	_, leader, members := p.place(row)
	if len(members) < max(b.ConfiguredReplicas(), 2) {
		return row, nil
	}
	// Leading it here saves forwarding the record. That ends a tenth above this broker's share.
	own, held := b.registry.Self(), b.shards.len()
	mayLead := slices.Contains(members, b.self) && !own.Draining && !b.Fitness().Own().Demoted()
	if held >= manyShards && int(b.leading.Load())*len(members) <= held+held/10 && mayLead {
		leader = own
	}
	return catalog.Granted(row, meta.Member{Broker: leader.ID, Storage: leader.Storage}, leader.Boot, members)
}

// streamRows reads the rows of all shards of a shard's stream, unless they cannot affect its placement.
func (p *placer) streamRows(ctx context.Context, id meta.ShardID) ([]catalog.ShardRow, error) {
	if p.b.opts.Cluster.PlaceAmong == nil || len(p.b.registry.All()) < 2 {
		return nil, nil
	}
	if id.Stream.Internal() { // FindLeader predicts their leaders from one row.
		return nil, nil
	}
	if id.Shard == 0 && p.b.streams.KnownShards(id) < 2 { // The request has just looked the stream up.
		return nil, nil
	}
	return p.b.opts.Catalog.Shards().Of(ctx, catalog.StreamRow{Name: id.Stream, Incarnation: id.Incarnation})
}

// firstMembers chooses the members of a shard that has none. The first one should lead.
func (p *placer) firstMembers(id meta.ShardID, stream []catalog.ShardRow, brokers []catalog.BrokerRow) []meta.Member {
	c := p.b.opts.Cluster
	if len(stream) < 2 || c.PlaceAmong == nil {
		return c.Place(id, brokers, p.b.ConfiguredReplicas())
	}
	return c.PlaceAmong(id, stream, brokers, p.b.ConfiguredReplicas())
}
