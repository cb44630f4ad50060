package broker

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// placer decides which broker leads a shard and which brokers hold it. It adds missing members,
// and hands leadership over when this broker stops or is isolated.
type placer struct {
	b    *Broker
	wake chan struct{} // A shard that is led here may have too few members.
}

// transition is the change that a row needs before this process may lead the shard.
type transition uint8

const (
	keep     transition = iota // the epoch is ours already
	grant                      // the next epoch, members as they are
	form                       // the next epoch, with this broker as the only member
	succeed                    // this directory's id was rotated: the shard continues in the next lineage
	noQuorum                   // the row's members are others
	follow                     // another broker leads, or is to
)

// judge decides which transition a row needs. A sole member continues after its storage id has
// changed only if the superblock shows that the directory once had the id in the row. A wiped
// directory has no earlier ids.
func judge(row catalog.ShardRow, self meta.Member, descends func(meta.StorageID) bool, boot meta.BootNonce) transition {
	switch row.State {
	case catalog.ShardCreated, catalog.ShardFilling, catalog.ShardHibernating:
		return form
	}
	if row.Leader == self && row.Boot == boot {
		return keep
	}
	m, ok := row.Member(self.Broker)
	switch {
	case ok && m == self:
		return grant
	case ok && len(row.Members) == 1 && descends(m.Storage):
		return succeed
	default:
		return noQuorum
	}
}

// place is judge with a view of the other brokers. It also chooses the leader, and the members of a
// shard that has none. For those it considers the rows of the stream's shards, if they are given.
func (p *placer) place(row catalog.ShardRow, stream ...catalog.ShardRow) (t transition, leader catalog.BrokerRow, members []meta.Member) {
	b := p.b
	own := b.registry.Self()
	brokers := b.registry.All()
	if _, ok := b.registry.Find(own.ID); !ok {
		brokers = append(slices.Clone(brokers), own)
	}
	find := func(id meta.BrokerID) catalog.BrokerRow {
		i := slices.IndexFunc(brokers, func(r catalog.BrokerRow) bool { return r.ID == id })
		return brokers[i]
	}
	t = judge(row, b.self, b.descends, b.boot)
	switch t {
	case form:
		if members = p.firstMembers(row.ID, stream, brokers); len(members) == 0 {
			members = []meta.Member{b.self}
		}
		return form, find(members[0].Broker), members
	case keep:
		return keep, own, nil
	}
	runs := row.Leader.Broker != own.ID && b.registry.Runs(row.Leader, row.Boot)
	if runs && !p.suspects(row) {
		return follow, catalog.BrokerRow{}, nil
	}
	brokers = slices.DeleteFunc(slices.Clone(brokers), func(r catalog.BrokerRow) bool { return r.ID != own.ID && !b.network.Reaches(r.ID) })
	if next, ok := b.opts.Cluster.Successor(row, brokers, ""); ok {
		if len(row.Members) == 1 && next.ID != own.ID {
			// The member takes its epoch itself. A grant from here may name a boot that has ended,
			// and would then cost it an election for every request.
			return follow, catalog.BrokerRow{}, nil
		}
		return grant, next, nil
	}
	if runs && t == noQuorum {
		return follow, catalog.BrokerRow{}, nil
	}
	return t, own, nil
}

// away lists the missing members of a shard with the reasons. It uses only the registrations,
// so that every broker gives the same answer.
func (p *placer) away(row catalog.ShardRow) (why []string) {
	b := p.b
	for _, m := range row.Members {
		now, runs := b.registry.Find(m.Broker)
		switch {
		case m == b.self || runs && now.Storage == m.Storage:
		case m.Broker == b.self.Broker:
			why = append(why, fmt.Sprintf("%s: this broker's directory now has storage id %s, so its replica is untrusted: bring back the directory with storage id %s, or give up the records that only it holds with `varve shard abandon`",
				m, b.self.Storage, m.Storage))
		case runs:
			why = append(why, fmt.Sprintf("%s: its broker's directory now has storage id %s, so its replica is untrusted", m, now.Storage))
		default:
			why = append(why, m.String()+": its broker is not running or cannot reach the catalog")
		}
	}
	return why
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
