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
// if [placer.placeNew] fails, because the election reads the list of brokers again.
func (p *placer) firstEpoch(row catalog.ShardRow) (catalog.ShardRow, error) {
	leader, members, ok := p.placeNew(row)
	if !ok {
		return row, nil
	}
	return catalog.Granted(row, meta.Member{Broker: leader.ID, Storage: leader.Storage}, leader.Boot, members)
}

// placeNew chooses the leader and the members of a new stream's only shard, for a request that this broker
// has received. It uses the brokers that the registry knows, and fails if those are too few or may have changed.
func (p *placer) placeNew(row catalog.ShardRow) (leader catalog.BrokerRow, members []meta.Member, ok bool) {
	b := p.b
	if b.closing.Load() || b.registry.CutOff() {
		return leader, nil, false
	}
	_, leader, members = p.place(row)
	if len(members) < max(b.ConfiguredReplicas(), 2) || !p.allConnected(members) {
		return leader, nil, false
	}
	// Leading it here saves forwarding the record. That ends a tenth above this broker's share.
	own, held := b.registry.Self(), b.shards.len()
	mayLead := slices.Contains(members, b.self) && !own.Draining && !b.Fitness().Own().Demoted()
	if held >= manyShards && int(b.leading.Load())*len(members) <= held+held/10 && mayLead {
		leader = own
	}
	return leader, members, true
}

// newStream returns the stream of a shard in its first epoch, if possible from the cache. The watch of settings
// passes over a shard that has none, so the shard gets them first, and then the row is checked for changes.
func (b *Broker) newStream(ctx context.Context, id meta.ShardID) (Stream, error) {
	if st := b.streams.Shared(id.Stream, id.Incarnation); st != nil {
		b.applySettings(st)
		if !b.streams.MayHaveGrown(st) {
			return *st, nil
		}
	}
	return b.streams.Load(catalog.Recent(ctx), id.Stream)
}

// allConnected reports whether each other member is connected under its storage id. The registry may not
// know yet that a broker has a new disk, and the shard would then begin with a replica that does not count.
func (p *placer) allConnected(members []meta.Member) bool {
	connections, _ := p.b.connections.all()
	for _, m := range members {
		if m == p.b.self {
			continue
		}
		known := slices.ContainsFunc(connections, func(c connection) bool { return c.Peer == m })
		if !known || !p.b.network.Connected(m.Broker) {
			return false
		}
	}
	return true
}

// isNewAndSingle reports whether a shard has never had replicas and is the only one of its stream. Internal
// streams do not count, because all brokers must predict their leaders.
func (p *placer) isNewAndSingle(row catalog.ShardRow) bool {
	return row.State == catalog.ShardCreated && !row.ID.Stream.Internal() && p.b.streams.KnownShards(row.ID) == 1
}

// placeNow is [placer.place] for a grant. Members stay for a long time, so it first reads the brokers
// and the stream's other shards, except where [placer.placeNew] can do without them.
func (p *placer) placeNow(ctx context.Context, row catalog.ShardRow) (t transition, leader catalog.BrokerRow, members []meta.Member, err error) {
	b := p.b
	if p.isNewAndSingle(row) {
		if leader, members, ok := p.placeNew(row); ok {
			return form, leader, members, nil
		}
	}
	var stream []catalog.ShardRow
	if judge(row, b.self, b.descends, b.boot) == form {
		if err := b.registry.Refresh(ctx); err != nil {
			return t, leader, nil, err
		}
		if stream, err = p.streamRows(ctx, row.ID); err != nil {
			return t, leader, nil, err
		}
	}
	t, leader, members = p.place(row, stream...)
	return t, leader, members, nil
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
