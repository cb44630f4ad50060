package plan

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/varve-io/varve/tiering/pack"
)

// Limits bound the rewriting of one round. A zero field has its default.
type Limits struct {
	RoundBytes int64 // of the packs that one round rewrites; 4 GiB
	RoundPacks int   // likewise their number; 8,192
	GroupBytes int64 // of the packs of one [Rewrite]; 512 MiB
	PackBytes  int64 // of one output; [pack.MaxSize]
	SliceBytes int64 // a slice with this many bytes of records gets its own pack; 8 MiB
	Fanout     int   // how many similar packs are rewritten together; 8

	// A pack with bytes of a deleted stream is rewritten once it is DeletedAge old, and one with
	// trimmed records once it is TrimmedAge old. The defaults are 12 hours and a week.
	DeletedAge, TrimmedAge time.Duration
}

func (l Limits) withDefaults() Limits {
	return Limits{
		RoundBytes: cmp.Or(l.RoundBytes, 4<<30), RoundPacks: cmp.Or(l.RoundPacks, 8192), GroupBytes: cmp.Or(l.GroupBytes, 512<<20),
		PackBytes: cmp.Or(l.PackBytes, int64(pack.MaxSize)), SliceBytes: cmp.Or(l.SliceBytes, 8<<20), Fanout: cmp.Or(l.Fanout, 8),
		DeletedAge: cmp.Or(l.DeletedAge, 12*time.Hour), TrimmedAge: cmp.Or(l.TrimmedAge, 7*24*time.Hour),
	}
}

// Rewrite replaces some packs. No pack is an input of two rewrites.
type Rewrite struct {
	Inputs  []pack.Key
	Outputs []Output
}

// Output is the slices of one new pack.
type Output []Run

// Rewrites returns the packs that are worth writing, the most urgent first.
func (r *Round) Rewrites() []Rewrite {
	if r.frozen() {
		return nil
	}
	c := chooser{Round: r, bytes: r.in.Limits.RoundBytes, count: r.in.Limits.RoundPacks, free: map[pack.Key]*packUse{}}
	for key, p := range r.packs {
		if !r.foreign(key) && slices.ContainsFunc(p.slots, r.movable) {
			c.free[key] = p
		}
	}
	c.all(func(p *packUse) bool { return p.fate == Purged && !r.stuck(p) })
	c.all(r.overdue)
	c.similarSizes()
	c.successors()
	return c.rewrites
}

// movable reports whether a slice is needed and can be copied.
func (r *Round) movable(i int) bool { return r.slots[i].needed && r.slots[i].rank != rankDamaged }

// stuck reports whether a pack must stay even if it is rewritten.
func (r *Round) stuck(p *packUse) bool {
	return p.damaged && slices.ContainsFunc(p.slots, func(i int) bool { return r.slots[i].needed && !r.movable(i) })
}

// overdue reports whether a pack is to be rewritten even if that joins nothing. The ages keep
// frequent deletes and trims from rewriting a large pack in every round.
func (r *Round) overdue(p *packUse) bool {
	older := func(age time.Duration) bool {
		return r.in.Written == nil || int64(r.in.Now-r.in.Written(p.key)) >= age.Microseconds()
	}
	l := &r.in.Limits
	return p.damaged || 2*p.needed <= p.size || p.trimmed && older(l.TrimmedAge) ||
		p.fate != Live && (p.needed < l.SliceBytes || older(l.DeletedAge))
}

// chooser collects the rewrites of a round.
type chooser struct {
	*Round
	free     map[pack.Key]*packUse // the packs that may still be chosen
	bytes    int64                 // what is left of the round's limits
	count    int
	rewrites []Rewrite
}

// list returns the free packs that pass a test, in the order of their keys.
func (c *chooser) list(pass func(*packUse) bool) []*packUse {
	list := slices.DeleteFunc(slices.Collect(maps.Values(c.free)), func(p *packUse) bool { return !pass(p) })
	slices.SortFunc(list, func(a, b *packUse) int { return a.key.Compare(b.key) })
	return list
}

// all rewrites the packs that pass a test.
func (c *chooser) all(pass func(*packUse) bool) { c.inGroups(c.list(pass), false) }

// inGroups rewrites packs in groups that are as large as the limits allow.
func (c *chooser) inGroups(list []*packUse, optional bool) {
	for len(list) > 0 && c.bytes > 0 && c.count > 0 {
		n, size := 1, list[0].size
		for n < min(len(list), c.count) && size+list[n].size <= min(c.in.Limits.GroupBytes, c.bytes) {
			size += list[n].size
			n++
		}
		c.take(list[:n], optional)
		list = list[n:]
	}
}

// take rewrites a group of packs. An optional rewrite must halve their number or that of their slices.
func (c *chooser) take(group []*packUse, optional bool) {
	var moved []int
	for _, p := range group {
		moved = append(moved, p.slots...)
	}
	moved = slices.DeleteFunc(moved, func(i int) bool { return !c.movable(i) })
	slices.Sort(moved)
	runs := c.join(moved)
	w := Rewrite{Outputs: c.fill(runs)}
	if optional && 2*len(w.Outputs) > len(group) && 2*len(runs) > len(moved) {
		return
	}
	for _, p := range group {
		w.Inputs = append(w.Inputs, p.key)
		c.bytes, c.count = c.bytes-p.size, c.count-1
		delete(c.free, p.key)
	}
	c.rewrites = append(c.rewrites, w)
}

// small reports whether a pack has room for several more of its size, and is not that of one large slice.
func (c *chooser) small(p *packUse) bool { return p.needed < c.in.Limits.PackBytes/4 && !c.single(p) }

func (c *chooser) single(p *packUse) bool {
	return len(p.slots) == 1 && c.slots[p.slots[0]].RecordBytes() >= c.in.Limits.SliceBytes
}

// similarSizes merges the small packs of each size class that has enough of them. A class spans a
// factor of eight, so a record is copied a few times for each such factor, and packs of one class
// are of similar age.
func (c *chooser) similarSizes() {
	classes := map[int][]*packUse{}
	for _, p := range c.list(c.small) {
		class := bits.Len64(uint64(p.needed)) / 3
		classes[class] = append(classes[class], p)
	}
	for _, class := range slices.Sorted(maps.Keys(classes)) {
		if len(classes[class]) >= c.in.Limits.Fanout {
			c.inGroups(classes[class], true)
		}
	}
}

// successors merges large packs. Each holds a range of shards for a period, so the packs that
// continue its middle shard are likely to continue the others too.
func (c *chooser) successors() {
	large := func(p *packUse) bool { return p != nil && !c.small(p) && !c.single(p) }
	for _, seed := range c.list(large) {
		if c.free[seed.key] == nil || c.bytes <= 0 || c.count < c.in.Limits.Fanout {
			continue
		}
		group, middle := []*packUse{seed}, seed.slots[len(seed.slots)/2]
		for i := middle; i < len(c.slots) && c.slots[i].Shard == c.slots[middle].Shard && len(group) < c.in.Limits.Fanout; i++ {
			if p := c.free[c.slots[i].Pack]; c.slots[i].needed && large(p) && !slices.Contains(group, p) {
				group = append(group, p)
			}
		}
		if len(group) == c.in.Limits.Fanout {
			c.take(group, true)
		}
	}
}
