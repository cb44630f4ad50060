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

	BatchSlices int // how many slices [Totals.Rewrite] collects before it has some written; 16,384
}

func (l Limits) withDefaults() Limits {
	return Limits{
		RoundBytes: cmp.Or(l.RoundBytes, 4<<30), RoundPacks: cmp.Or(l.RoundPacks, 8192), GroupBytes: cmp.Or(l.GroupBytes, 512<<20),
		PackBytes: cmp.Or(l.PackBytes, int64(pack.MaxSize)), SliceBytes: cmp.Or(l.SliceBytes, 8<<20), Fanout: cmp.Or(l.Fanout, 8),
		DeletedAge: cmp.Or(l.DeletedAge, 12*time.Hour), TrimmedAge: cmp.Or(l.TrimmedAge, 7*24*time.Hour),
		BatchSlices: cmp.Or(l.BatchSlices, 16<<10),
	}
}

// Rewrite replaces some packs. No pack is an input of two rewrites.
type Rewrite struct {
	Inputs  []pack.Key
	Outputs []Output
}

// Output is the slices of one new pack.
type Output []Run

// propose returns the groups that may be worth rewriting, the most urgent first. Optional ones may overlap.
func (t *Totals) propose() []*group {
	c := chooser{Totals: t, bytes: t.in.Limits.RoundBytes, count: t.in.Limits.RoundPacks, free: map[pack.Key]*packUse{}}
	for key, p := range t.packs {
		if !t.foreign(key) && p.movable {
			c.free[key] = p
		}
	}
	c.all((*packUse).urgent)
	c.all(t.overdue)
	c.similarSizes()
	c.successors()
	return c.groups
}

// choose returns those of the measured groups that the round rewrites.
func (t *Totals) choose(groups []*group) (chosen []*group) {
	l := &t.in.Limits
	bytes, taken := int64(0), map[*packUse]bool{}
	for _, g := range groups {
		outputs := max(g.outputs.packs, (g.slices-1)/l.BatchSlices+1)
		useless := g.optional && 2*outputs > len(g.packs) && 2*g.runs > g.slices
		if useless || bytes >= l.RoundBytes || len(taken)+len(g.packs) > l.RoundPacks || slices.ContainsFunc(g.packs, func(p *packUse) bool { return taken[p] }) {
			continue
		}
		for _, p := range g.packs {
			bytes, taken[p] = bytes+p.size, true
		}
		chosen = append(chosen, g)
	}
	return chosen
}

// overdue reports whether a pack is to be rewritten even if that joins nothing. The ages keep
// frequent deletes and trims from rewriting a large pack in every round.
func (t *Totals) overdue(p *packUse) bool {
	older := func(age time.Duration) bool {
		return t.in.Written == nil || int64(t.in.Now-t.in.Written(p.key)) >= age.Microseconds()
	}
	l := &t.in.Limits
	if p.trimmedLetters && older(l.DeletedAge) {
		return true
	}
	return p.damaged || 2*p.needed <= p.size || p.trimmed && older(l.TrimmedAge) ||
		p.fate != Live && (p.needed < l.SliceBytes || older(l.DeletedAge))
}

// chooser collects the groups of a round.
type chooser struct {
	*Totals
	free   map[pack.Key]*packUse // the packs that may still be chosen
	bytes  int64                 // what is left of the round's limits
	count  int
	groups []*group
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
		c.groups = append(c.groups, &group{packs: list[:n], optional: optional})
		for _, p := range list[:n] {
			delete(c.free, p.key)
		}
		c.bytes, c.count, list = c.bytes-size, c.count-n, list[n:]
	}
}

// small reports whether a pack has room for several more of its size, and is not that of one large slice.
func (c *chooser) small(p *packUse) bool {
	return p.needed < c.in.Limits.PackBytes/4 && p.slices <= c.in.Limits.BatchSlices/4 && !p.single()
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
	large := func(p *packUse) bool { return p != nil && !c.small(p) && !p.single() }
	for _, seed := range c.list(large) {
		packs := []*packUse{seed}
		for _, key := range seed.followers {
			if p := c.free[key]; large(p) && p != seed && len(packs) < c.in.Limits.Fanout {
				packs = append(packs, p)
			}
		}
		if len(packs) == c.in.Limits.Fanout {
			c.groups = append(c.groups, &group{packs: packs, optional: true})
		}
	}
}
