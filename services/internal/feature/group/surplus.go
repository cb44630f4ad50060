package group

import (
	"context"
	"slices"
	"time"
)

// This file keeps a group running when its members subscribe to more than it can hold. The group keeps the streams
// and shards that it has. The others are its surplus, which stays unassigned until there is space.

// warnEvery is how often a partition logs a surplus.
const warnEvery = time.Minute

// reportSurplus makes it visible that a member does not get all that it subscribes to.
func (c *Coordinator) reportSurplus(name Name, details ...any) {
	c.metrics.limited.Inc()
	warned, now := &c.partition(name).warned, c.now()
	if last := warned.Load(); (last == nil || now.Sub(*last) >= warnEvery) && warned.CompareAndSwap(last, &now) {
		c.opts.Logger.With("group", name.String()).Warn("a group has reached a limit, so its new streams and shards are not read: "+fewerStreams, details...)
	}
}

// dropDeleted removes the deleted streams of a group, and reports whether that has made space for the next heartbeat.
func (c *Coordinator) dropDeleted(ctx context.Context, name Name) bool {
	g, err := c.View(ctx, name)
	if err != nil || g == nil {
		return false
	}
	next, err := c.followStreams(ctx, g, "")
	return err == nil && len(next.Streams) < len(g.Streams)
}

// surplusGrowth returns the streams of a member, which may be nil, whose new shards the group could not take.
func (g *Group) surplusGrowth(m *Member, observed []StreamState) (surplus []string) {
	for _, state := range observed {
		if m == nil || !m.reads(state.Name) {
			continue
		}
		if s := g.stream(state.Name); s.Incarnation == state.Incarnation && int(state.Shards) > len(s.Shards) {
			surplus = append(surplus, state.Name)
		}
	}
	return surplus
}

// withoutSurplusGrowth returns a stream without its new shards if the group has it, and has no space for them.
func (g *Group) withoutSurplusGrowth(s StreamState, freeShards int) StreamState {
	if known := g.stream(s.Name); known != nil && known.Incarnation == s.Incarnation && int(s.Shards)-len(known.Shards) > max(freeShards, 0) {
		s.Shards = uint32(len(known.Shards))
	}
	return s
}

// limitMatches bounds the matches of a pattern that each heartbeat looks up. The group may be nil.
func (g *Group) limitMatches(matches []string) (kept, surplus []string) {
	for _, name := range matches {
		if g != nil && g.stream(name) != nil {
			kept = append(kept, name)
		} else {
			surplus = append(surplus, name)
		}
	}
	n := min(len(surplus), max(maxShards-len(kept), 0))
	return append(kept, surplus[:n]...), surplus[n:]
}

// fit sets the streams of a request to those of its subscription for which the group has space. The group and the member are nil if they are new.
// A stream that a new subscription names is never left out, so that such a request is refused instead.
func (m *machine) fit(g *Group, b *Beat, member *Member) {
	b.streams, b.surplus = nil, nil
	if b.resolved == nil {
		return
	}
	isNew := b.resubscribes(member)
	if g == nil {
		g = new(Group)
	}
	freeShards, freeBytes := maxShards-g.shards(), maxNameBytes-g.nameBytes()
	if !isNew && m.memory.Overflows(b.Group.Namespace) {
		freeShards, freeBytes = 0, 0
	}
	for _, found := range b.found {
		s := g.withoutSurplusGrowth(found, freeShards)
		shards, bytes := g.spaceFor(s, member)
		_, named := slices.BinarySearch(b.resolved.Names, s.Name)
		taken := isNew && named || shards <= max(freeShards, 0) && bytes <= max(freeBytes, 0)
		if taken {
			b.streams, freeShards, freeBytes = append(b.streams, s), freeShards-shards, freeBytes-bytes
		}
		if !taken || s != found {
			b.surplus = append(b.surplus, s.Name)
		}
	}
}

// spaceFor returns what a group's shards and bytes of names grow by if a member, which may be nil, reads a stream.
func (g *Group) spaceFor(s StreamState, member *Member) (shards, bytes int) {
	if member == nil || !member.reads(s.Name) {
		bytes = subscriptionBytes + len(s.Name)
	}
	if known := g.stream(s.Name); known != nil {
		return max(int(s.Shards)-len(known.Shards), 0), bytes
	}
	return int(s.Shards), bytes + streamBytes + len(s.Name)
}
