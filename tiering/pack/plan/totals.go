package plan

import (
	"maps"
	"slices"

	"github.com/varve-io/varve/tiering/pack"
)

// packUse says how much of a pack is needed, in one window or in all.
type packUse struct {
	key             pack.Key
	slices, indexed int
	size, needed    int64
	fate            Fate // the highest among its unneeded slices
	trimmed         bool // it has records that are not needed
	trimmedLetters  bool // some of those are dead letters, which a purge of a feed's source erases by a trim
	full            bool // it has a slice of full size
	movable         bool // it has a needed slice that can be copied
	stuck           bool // it has one that cannot, so it stays even if it is rewritten
	damaged         bool

	followers []pack.Key // the packs that continue its middle shard, in the window with most of its slices
	sample    int        // how many slices it has in that window
}

func (p *packUse) add(o *packUse) {
	p.slices, p.indexed = p.slices+o.slices, p.indexed+o.indexed
	p.size, p.needed, p.fate = p.size+o.size, p.needed+o.needed, max(p.fate, o.fate)
	p.trimmed, p.full, p.damaged = p.trimmed || o.trimmed, p.full || o.full, p.damaged || o.damaged
	p.trimmedLetters = p.trimmedLetters || o.trimmedLetters
	p.movable, p.stuck = p.movable || o.movable, p.stuck || o.stuck
	if o.sample > p.sample {
		p.followers, p.sample = o.followers, o.sample
	}
}

// single reports whether the pack is that of one large slice.
func (p *packUse) single() bool { return p.slices == 1 && p.full }

// urgent reports whether a purge waits for the pack's rewrite.
func (p *packUse) urgent() bool { return p.fate == Purged && !p.stuck }

// Totals is a round that keeps only sums for each pack, so that the caller needs one [Window] in memory at a
// time. The windows are numbered in the order of their shards.
type Totals struct {
	in      Input
	windows []map[pack.Key]*packUse

	packs      map[pack.Key]*packUse // see sum
	incomplete []pack.Key
}

// NewTotals begins a round. It ignores what the input says about slices and shards. Every window must be
// set before [Totals.Rewrite] or [Totals.Finish] is called.
func NewTotals(in Input, windows int) *Totals {
	in.Limits = in.Limits.withDefaults()
	return &Totals{in: in, windows: make([]map[pack.Key]*packUse, windows)}
}

// Set records or replaces the sums of a window.
func (t *Totals) Set(i int, w *Window) { t.windows[i] = w.packs }

// Freeze has the effect of Input.Frozen.
func (t *Totals) Freeze() { t.in.Frozen = true }

// Slices returns how many slices each pack has in the windows from first up to, but not including, end.
func (t *Totals) Slices(first, end int) map[pack.Key]int {
	counts := map[pack.Key]int{}
	for _, window := range t.windows[first:end] {
		for key, p := range window {
			counts[key] += p.slices
		}
	}
	return counts
}

// sum adds up the windows, and compares them with the root.
func (t *Totals) sum() {
	t.packs = map[pack.Key]*packUse{}
	missing := map[pack.Key]int{}
	for _, p := range t.in.Packs {
		missing[p.Key] = p.Slices
	}
	for _, window := range t.windows {
		for key, p := range window {
			if t.packs[key] == nil {
				t.packs[key] = &packUse{key: key}
			}
			t.packs[key].add(p)
			missing[key] -= p.indexed
		}
	}
	maps.DeleteFunc(missing, func(_ pack.Key, n int) bool { return n == 0 })
	t.incomplete = slices.SortedFunc(maps.Keys(missing), pack.Key.Compare)
}

func (t *Totals) frozen() bool {
	return t.in.Frozen && t.in.off != ignoreFrozen || len(t.incomplete) > 0 && t.in.off != trustIndex
}

func (t *Totals) foreign(key pack.Key) bool {
	return t.in.Foreign != nil && t.in.Foreign(key) && t.in.off != touchForeign
}

func (t *Totals) kept(p *packUse) bool { return p.needed > 0 || t.frozen() || t.foreign(p.key) }

// Finish ends the round. The caller has set the windows again that have written slices.
func (t *Totals) Finish() (res Result) {
	t.sum()
	res.Incomplete = t.incomplete
	for _, key := range slices.SortedFunc(maps.Keys(t.packs), pack.Key.Compare) {
		if t.kept(t.packs[key]) {
			res.Keep = append(res.Keep, key)
		} else {
			res.Delete = append(res.Delete, key)
		}
	}
	for _, key := range t.incomplete {
		if t.packs[key] == nil {
			res.Keep = append(res.Keep, key)
		}
	}
	slices.SortFunc(res.Keep, pack.Key.Compare)
	return res
}

// Index returns a window's slices in the packs that are kept, in the order of [pack.Sort], and its deleted
// shards that still have unneeded slices among them. It is called after [Totals.Finish].
func (t *Totals) Index(w *Window) (index []*pack.Entry, purging []Purging) {
	index = make([]*pack.Entry, 0, len(w.slots))
	for i := range w.slots {
		s := &w.slots[i]
		p := t.packs[s.Pack]
		if !t.kept(p) || !s.needed && t.in.off == forgetUnneeded && !t.frozen() {
			continue
		}
		index = append(index, s.Entry)
		if s.needed || s.fate == Live {
			continue
		}
		if n := len(purging); n == 0 || purging[n-1].Shard != s.Shard {
			purging = append(purging, Purging{Shard: s.Shard})
		}
		last := &purging[len(purging)-1]
		last.Foreign, last.Damaged = last.Foreign || t.foreign(p.key), last.Damaged || p.damaged
	}
	return index, purging
}
