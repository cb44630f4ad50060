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

// transition is what a row needs before this broker's boot may lead it.
type transition uint8

const (
	keep     transition = iota // the epoch is ours already
	grant                      // the next epoch, members as they are
	form                       // the next epoch, with this broker as the only member
	succeed                    // this directory's id was rotated: the shard goes on in the next lineage
	noQuorum                   // the row's members are others
	follow                     // another broker leads, or is to
)

// judge decides which transition a row needs. A lone member goes on after a
// rotation of its storage id, or several while the shard rested, only where the
// superblock says that the row's id was its own once: a wiped directory had none.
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

// place is judge for a broker among others: who is to lead, and who is to hold a shard
// that is being formed.
func (p *placer) place(row catalog.ShardRow) (t transition, leader catalog.BrokerRow, members []meta.Member) {
	b := p.b
	own := b.registry.Self()
	near := b.registry.All()
	if _, ok := b.registry.Find(own.ID); !ok {
		near = append(slices.Clone(near), own)
	}
	find := func(id meta.BrokerID) catalog.BrokerRow {
		i := slices.IndexFunc(near, func(r catalog.BrokerRow) bool { return r.ID == id })
		return near[i]
	}
	t = judge(row, b.self, b.descends, b.boot)
	switch {
	case t == form:
		if members = b.opts.Cluster.Place(row.ID, near, b.opts.Cluster.Copies); len(members) == 0 {
			members = []meta.Member{b.self}
		}
		return form, find(members[0].Broker), members
	case t == keep:
		return keep, own, nil
	}
	// A registered leader that cannot be reached, or whose port hangs, is passed over. A broker
	// that is itself cut off from the members must not do that: it would depose a working leader.
	runs := row.Leader.Broker != own.ID && b.registry.Runs(row.Leader, row.Boot)
	if runs && (b.network.Reaches(row.Leader.Broker) && !b.registry.Unresponsive(row.Leader.Broker) || !b.registry.ReachesMajority(row.Members)) {
		return follow, catalog.BrokerRow{}, nil
	}
	near = slices.DeleteFunc(slices.Clone(near), func(r catalog.BrokerRow) bool { return r.ID != own.ID && !b.network.Reaches(r.ID) })
	if next, ok := b.opts.Cluster.Successor(row, near, ""); ok {
		return grant, next, nil
	}
	if runs && t == noQuorum {
		return follow, catalog.BrokerRow{}, nil
	}
	return t, own, nil
}

// away says which members of a shard are not there, and why, as far as registrations tell:
// every broker says the same.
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
		case b.opts.Cluster == nil:
			why = append(why, m.String()+": it is on another broker, and this broker is not part of a cluster")
		default:
			why = append(why, m.String()+": its broker is not running or cannot reach the catalog")
		}
	}
	return why
}
