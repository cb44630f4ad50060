package plan

import (
	"slices"

	"github.com/varve-io/varve/tiering/pack"
)

// Window is all slices of a range of shards, and what is needed of them. That depends on no other shard.
type Window struct {
	slots []slot // in the order of the index
	packs map[pack.Key]*packUse
}

// NewWindow decides what is needed of in.Index, in.Found and the slices that the round has written.
// Together they must have every known slice of each of their shards.
func NewWindow(in Input, written []pack.Entry) *Window {
	w := &Window{packs: map[pack.Key]*packUse{}}
	w.collect(&in, written)
	for rest := w.slots; len(rest) > 0; {
		shard, n := rest[0].Shard, 1
		for n < len(rest) && rest[n].Shard == shard {
			n++
		}
		fate := Live
		if in.Fate != nil {
			fate = in.Fate(shard)
		}
		markNeeded(rest[:n], fate, in.Pins[shard], in.off)
		rest = rest[n:]
	}
	w.count(in.Limits.withDefaults())
	return w
}

// collect sorts and ranks all slices.
func (w *Window) collect(in *Input, written []pack.Entry) {
	w.slots = make([]slot, 0, len(in.Index)+len(in.Found)+len(written))
	add := func(entries []pack.Entry, rank rank) {
		for i := range entries {
			s := slot{Entry: &entries[i], rank: rank, use: w.packs[entries[i].Pack]}
			if s.use == nil {
				s.use = &packUse{key: s.Pack, damaged: in.Retire != nil && in.Retire(s.Pack)}
				w.packs[s.Pack] = s.use
			}
			s.use.slices++
			if rank == rankIndexed {
				s.use.indexed++
			}
			if in.Damaged != nil && in.Damaged(s.Entry) && in.off != ignoreDamage {
				s.rank, s.use.damaged = rankDamaged, true
			}
			w.slots = append(w.slots, s)
		}
	}
	add(in.Index, rankIndexed)
	add(written, rankWritten)
	if in.off == preferFound {
		add(in.Found, rankWritten)
	} else {
		add(in.Found, rankFound)
	}
	slices.SortFunc(w.slots, func(a, b slot) int {
		if c := a.Compare(&b.Header); c != 0 {
			return c
		}
		return a.Pack.Compare(b.Pack)
	})
	for i := range w.slots {
		if s := &w.slots[i]; s.use.damaged {
			s.rank = max(s.rank, rankBesideDamage)
		}
	}
}

// count adds up the slices of each pack.
func (w *Window) count(l Limits) {
	seen := map[*packUse]int{}
	for i := range w.slots {
		s, p := &w.slots[i], w.slots[i].use
		p.size += s.Size()
		p.needed += s.neededBytes()
		p.trimmed = p.trimmed || s.trimmedBytes() > 0
		p.trimmedLetters = p.trimmedLetters || s.Shard.Stream.HoldsDeadLetters() && s.trimmedBytes() > 0
		p.full = p.full || s.RecordBytes() >= l.SliceBytes
		p.movable = p.movable || s.movable()
		p.stuck = p.stuck || s.needed && !s.movable()
		if !s.needed {
			p.fate = max(p.fate, s.fate)
		}
		if seen[p] == p.slices/2 && !p.single() {
			p.followers, p.sample = w.followers(i, l), p.slices
		}
		seen[p]++
	}
}

// followers returns the packs with the next needed slices of a slot's shard. It returns more than a
// rewrite takes, because some may turn out to be small.
func (w *Window) followers(at int, l Limits) (keys []pack.Key) {
	for i := at + 1; i < len(w.slots) && w.slots[i].Shard == w.slots[at].Shard && len(keys) < 4*l.Fanout; i++ {
		if s := &w.slots[i]; s.needed && s.RecordBytes() < l.SliceBytes && !slices.Contains(keys, s.Pack) {
			keys = append(keys, s.Pack)
		}
	}
	return keys
}
