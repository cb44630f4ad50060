package plan

import (
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Input is what a round knows. Any of its functions may be nil. The round does not change the
// entries, and the caller must not change them while it uses the round.
type Input struct {
	// Packs are those of the previous root, and Index is all entries of its parts.
	Packs []pack.Ref
	Index []pack.Entry
	// Found is the whole directories of the packs that the root does not know. It must include
	// the catalog's pending cuts, which the caller has stored in a pack.
	Found []pack.Entry

	Pins   map[meta.ShardID][]Pin  // of all snapshots that can be restored
	Frozen bool                    // a snapshot is being taken, or the pins could not be read
	Fate   func(meta.ShardID) Fate // nil: every shard is live

	// Foreign reports the packs of earlier generations that are not inherited. They stay as they are.
	Foreign func(pack.Key) bool
	// Damaged reports the slices that could not be read. The caller may add to them before Finish.
	Damaged func(*pack.Entry) bool
	// Retire reports the packs that are to be replaced like damaged ones.
	Retire func(pack.Key) bool
	// Written returns when a pack was written. If it is nil, every pack counts as old.
	Written func(pack.Key) meta.Micros
	// Retention returns the limits of the stream that a slice belongs to.
	Retention func(*pack.Entry) Retention

	Now    meta.Micros
	Limits Limits

	off mutation
}

// Result is the outcome of a round.
type Result struct {
	Index  []pack.Entry // every slice of the packs that are kept, in the order of [pack.Sort]
	Keep   []pack.Key   // the packs that are kept, ascending
	Delete []pack.Key   // the packs that the new root adds to its objects to delete, ascending
	// Changed is false if the index is the same as before, and nothing is to be deleted.
	Changed bool
	// Purging lists the shards of deleted streams that still have unneeded slices in Index.
	Purging []Purging
	// Incomplete lists the packs of which the index does not have as many entries as the root
	// says. A missing entry may be a cut, so nothing is rewritten or deleted until it is rebuilt.
	Incomplete []pack.Key
}

// Purging is a deleted shard whose bytes are still in packs.
type Purging struct {
	Shard   meta.ShardID
	Foreign bool // some are in a pack that is not inherited
	Damaged bool // some are in a pack that is kept for a damaged slice
}

// Round is one round of the compactor.
type Round struct {
	in         Input
	slots      []slot // in the order of the index
	packs      map[pack.Key]*packUse
	incomplete []pack.Key
}

// packUse says how much of a pack is needed.
type packUse struct {
	key           pack.Key
	slots         []int // indexes into Round.slots, ascending
	size, needed  int64
	fate          Fate // the highest among its unneeded slices
	trimmed       bool // it has records that are not needed
	damaged, kept bool
}

// NewRound decides what is needed.
func NewRound(in Input) *Round {
	in.Limits = in.Limits.withDefaults()
	r := &Round{in: in}
	missing := map[pack.Key]int{}
	for _, p := range in.Packs {
		missing[p.Key] = p.Slices
	}
	for i := range in.Index {
		missing[in.Index[i].Pack]--
	}
	maps.DeleteFunc(missing, func(_ pack.Key, n int) bool { return n == 0 })
	r.incomplete = slices.SortedFunc(maps.Keys(missing), pack.Key.Compare)
	r.evaluate(nil)
	return r
}

func (r *Round) frozen() bool {
	return r.in.Frozen && r.in.off != ignoreFrozen || len(r.incomplete) > 0 && r.in.off != trustIndex
}

func (r *Round) foreign(key pack.Key) bool {
	return r.in.Foreign != nil && r.in.Foreign(key) && r.in.off != touchForeign
}

// evaluate decides what is needed of the input's slices and of those that the round has written.
func (r *Round) evaluate(written []pack.Entry) {
	r.collect(written)
	for rest := r.slots; len(rest) > 0; {
		shard, n := rest[0].Shard, 1
		for n < len(rest) && rest[n].Shard == shard {
			n++
		}
		fate := Live
		if r.in.Fate != nil {
			fate = r.in.Fate(shard)
		}
		markNeeded(rest[:n], fate, r.in.Pins[shard], r.in.off)
		rest = rest[n:]
	}
	for _, p := range r.packs {
		for _, i := range p.slots {
			s := &r.slots[i]
			p.size += s.Size()
			p.needed += s.neededBytes()
			p.trimmed = p.trimmed || s.trimmedBytes() > 0
			if !s.needed {
				p.fate = max(p.fate, s.fate)
			}
		}
		p.kept = p.needed > 0 || r.frozen() || r.foreign(p.key)
	}
}

// collect sorts and ranks all slices, and groups them by pack.
func (r *Round) collect(written []pack.Entry) {
	r.slots = make([]slot, 0, len(r.in.Index)+len(r.in.Found)+len(written))
	add := func(entries []pack.Entry, rank rank) {
		for i := range entries {
			r.slots = append(r.slots, slot{Entry: &entries[i], rank: rank})
		}
	}
	add(r.in.Index, rankIndexed)
	add(written, rankWritten)
	if r.in.off == preferFound {
		add(r.in.Found, rankWritten)
	} else {
		add(r.in.Found, rankFound)
	}
	slices.SortFunc(r.slots, func(a, b slot) int {
		if c := a.Compare(&b.Header); c != 0 {
			return c
		}
		return a.Pack.Compare(b.Pack)
	})
	r.packs = map[pack.Key]*packUse{}
	for i := range r.slots {
		s := &r.slots[i]
		p := r.packs[s.Pack]
		if p == nil {
			p = &packUse{key: s.Pack, damaged: r.in.Retire != nil && r.in.Retire(s.Pack)}
			r.packs[s.Pack] = p
		}
		p.slots = append(p.slots, i)
		if r.in.Damaged != nil && r.in.Damaged(s.Entry) && r.in.off != ignoreDamage {
			s.rank, p.damaged = rankDamaged, true
		}
	}
	for _, p := range r.packs {
		if p.damaged {
			for _, i := range p.slots {
				r.slots[i].rank = max(r.slots[i].rank, rankBesideDamage)
			}
		}
	}
}

// Finish ends the round. Written is the whole directories of the packs that the caller has stored
// for [Round.Rewrites]. The round must not be used afterwards.
func (r *Round) Finish(written []pack.Entry) Result {
	res, index := r.FinishShared(written)
	res.Index = make([]pack.Entry, len(index))
	for i, e := range index {
		res.Index[i] = *e
	}
	return res
}

// FinishShared is [Round.Finish] without a copy of the entries. It leaves Result.Index nil, and returns
// the index as pointers into the input and into written.
func (r *Round) FinishShared(written []pack.Entry) (res Result, index []*pack.Entry) {
	if len(written) > 0 || r.in.Damaged != nil {
		r.evaluate(written)
	}
	res.Incomplete, index = r.incomplete, make([]*pack.Entry, 0, len(r.slots))
	for _, key := range slices.SortedFunc(maps.Keys(r.packs), pack.Key.Compare) {
		if r.packs[key].kept {
			res.Keep = append(res.Keep, key)
		} else {
			res.Delete = append(res.Delete, key)
		}
	}
	for _, key := range r.incomplete {
		if r.packs[key] == nil {
			res.Keep = append(res.Keep, key)
		}
	}
	slices.SortFunc(res.Keep, pack.Key.Compare)
	for i := range r.slots {
		s := &r.slots[i]
		p := r.packs[s.Pack]
		if !p.kept || !s.needed && r.in.off == forgetUnneeded && !r.frozen() {
			continue
		}
		index = append(index, s.Entry)
		if s.needed || s.fate == Live {
			continue
		}
		if n := len(res.Purging); n == 0 || res.Purging[n-1].Shard != s.Shard {
			res.Purging = append(res.Purging, Purging{Shard: s.Shard})
		}
		last := &res.Purging[len(res.Purging)-1]
		last.Foreign, last.Damaged = last.Foreign || r.foreign(p.key), last.Damaged || p.damaged
	}
	res.Changed = len(r.in.Found)+len(written)+len(res.Delete) > 0
	return res, index
}
