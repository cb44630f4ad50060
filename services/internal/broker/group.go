package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Commit says how far a group has read a shard.
type Commit struct {
	Group    string
	Offset   meta.Offset  // the next one that the group wants
	Forget   bool         // the group has no position any more, and Offset does not matter
	Rewind   bool         // also where that is further back; else that changes nothing
	Expected *meta.Offset // refuse unless this is the group's position; 0: it has none
	Lineage  meta.Lineage // to which Offset belongs; 0: whichever it is
}

// Positions are how far groups have read a shard, and its ends, all of one moment.
type Positions struct {
	Ends
	Groups []replica.Position // by group
}

// Commit sets a group's position in a shard and returns where the group is then: a
// position that was there already, or lies further on, stays. An offset beyond the tail
// is a [meta.OffsetOutOfRange], another position than expected a [meta.ConditionFailed].
// An offset of an earlier lineage is taken if it lies at or below the cut; if it is refused
// for its lineage, the current one is returned with the error.
func (b *Broker) Commit(ctx context.Context, id meta.ShardID, c Commit) (Positions, error) {
	p, err := b.positions(ctx, id, c.Group, &replica.Propose{
		Kind: replica.ProposePosition, Group: c.Group, Start: c.Offset, Forget: c.Forget, Rewind: c.Rewind, ExpectedOffset: c.Expected, Lineage: c.Lineage,
	}, int64(64+len(c.Group)))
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
func (b *Broker) Positions(ctx context.Context, id meta.ShardID, group string) (Positions, error) {
	return b.positions(ctx, id, group, &replica.Propose{Kind: replica.CheckTail}, 0)
}

func (b *Broker) positions(ctx context.Context, id meta.ShardID, group string, p *replica.Propose, bytes int64) (Positions, error) {
	if err := b.opts.Catalog.RequireName(ctx, "group", group); err != nil {
		return Positions{}, err
	}
	s, err := b.shard(ctx, id)
	if err != nil {
		return Positions{}, err
	}
	var groups []replica.Position
	a, lineage, err := s.commandAnd(ctx, p, bytes, func() { groups = s.durable.Positions(group) })
	if err != nil {
		return Positions{Ends: Ends{Lineage: lineage}}, err
	}
	return Positions{Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage}, groups}, nil
}
