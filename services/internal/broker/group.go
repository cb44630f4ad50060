package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Commit says how far a group has read a shard.
type Commit struct {
	Group    string
	Offset   meta.Offset  // the next one that the group wants
	Forget   bool         // the group has no position any more, and Offset does not matter
	Rewind   bool         // also where that is further back; else that changes nothing
	Expected *meta.Offset // refuse unless this is the group's position; 0: it has none
	Lineage  meta.Lineage // to which Offset belongs; 0: whichever it is

	// See [replica.CommitDetail] for the following fields.
	Stamp       entry.Stamp
	Keep        bool
	Metadata    string
	LeaderEpoch uint32
	Queue       entry.QueueSettings
	// Checked, if not zero, is a result of [Broker.BeginCheck] from before the stamp was requested.
	Checked uint64
	// Sequence and Since belong to the commits of Kafka clients.
	Sequence, Since uint64

	// Begin, unless it is nil, names the transaction with which the position takes effect.
	Begin *participant.Marker
}

func (c *Commit) proposal() *replica.Propose {
	p := &replica.Propose{
		Kind: replica.ProposePosition, Group: c.Group, Start: c.Offset, Forget: c.Forget, Rewind: c.Rewind, ExpectedOffset: c.Expected, Lineage: c.Lineage,
		Begin: c.Begin,
	}
	d := replica.CommitDetail{Stamp: c.Stamp, Keep: c.Keep, Metadata: c.Metadata, LeaderEpoch: c.LeaderEpoch, Queue: c.Queue, Checked: c.Checked}
	d.Sequence, d.Since = c.Sequence, c.Since
	if d != (replica.CommitDetail{}) {
		p.Detail = &d
	}
	return p
}

// Positions are how far groups have read a shard, and its ends, all of one moment.
type Positions struct {
	Ends
	Groups []replica.Position // by group

	Transactions *participant.State
}

// Commit sets a group's position in a shard and returns where the group is then: a
// position that was there already, or lies further on, stays. An offset beyond the tail
// is a [meta.OffsetOutOfRange], another position than expected a [meta.ConditionFailed].
// An offset of an earlier lineage is taken if it lies at or below the cut; if it is refused
// for its lineage, the current one is returned with the error.
func (b *Broker) Commit(ctx context.Context, id meta.ShardID, c Commit) (Positions, error) {
	proposal := c.proposal()
	proposal.KeepCancelled = c.Rewind && b.opts.Catalog.Enabled(catalog.FeatureSafeDefaults)
	bytes := 128 + len(c.Group) + len(c.Metadata)
	if c.Begin != nil {
		bytes += entry.HeaderSize + 2*participant.MarkerSize
	}
	p, err := b.positions(ctx, id, c.Group, proposal, int64(bytes))
	if err == nil || c.Lineage == 0 || c.Lineage >= p.Lineage {
		return p, err
	}
	valid, failed := b.Continues(ctx, id, c.Lineage, p.Lineage, c.Offset)
	if failed != nil {
		return Positions{}, failed
	}
	if !valid {
		return p, err
	}
	c.Lineage = p.Lineage
	if p, err = b.Commit(ctx, id, c); err != nil && p.Lineage == c.Lineage {
		p.Lineage = 0 // the lineage is not the reason
	}
	return p, err
}

// Positions tells how far a group, or for "" each, has read a shard; linearizable.
// It does not wake a hibernating shard, and does not postpone hibernation.
func (b *Broker) Positions(ctx context.Context, id meta.ShardID, group string) (Positions, error) {
	return b.positions(ctx, id, group, &replica.Propose{Kind: replica.CheckTail, Passive: true}, 0)
}

// Ends is [Broker.CheckTail], except that it does not wake a hibernating shard and does not
// postpone hibernation.
func (b *Broker) Ends(ctx context.Context, id meta.ShardID) (Ends, error) {
	if state, ends, err := b.hibernatedState(ctx, id); state != nil || err != nil {
		return ends, err
	}
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.CheckTail, Passive: true}, 0)
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

func (b *Broker) positions(ctx context.Context, id meta.ShardID, group string, p *replica.Propose, bytes int64) (Positions, error) {
	state, ends, err := b.hibernatedState(ctx, id)
	if err != nil {
		return Positions{}, err
	}
	if state != nil && (p.Kind == replica.CheckTail || group != "" && (p.Lineage == 0 || p.Lineage == ends.Lineage) && state.Unchanged(p)) {
		return Positions{ends, state.Positions(group), state.Transactions()}, nil
	}
	s, err := b.shard(ctx, id)
	if err != nil {
		return Positions{}, err
	}
	var groups []replica.Position
	var transactions *participant.State
	a, lineage, err := s.commandAnd(ctx, p, bytes, func() { groups, transactions = s.durable.Positions(group), s.durable.Transactions() })
	if err != nil {
		return Positions{Ends: Ends{Lineage: lineage}}, err
	}
	return Positions{Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, groups, transactions}, nil
}
