package repack

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

const (
	// partsAtOnce is how many index parts are downloaded at once.
	partsAtOnce = 4
	// entriesAtOnce is about how many entries are copied for writing. They fill more than one part.
	entriesAtOnce = 64 << 10
)

// index is the index of the root with which a round begins.
type index struct {
	entries []pack.Entry   // every slice of the root's packs
	parts   [][]pack.Entry // what each of the root's parts holds; nil if it could not be read
}

// loadIndex reads the root's parts. Where they do not have all slices of a pack, it takes those from
// the pack's directory. If that is damaged too, the pack is marked as partial, and all shards are
// checked for the slices that are lost.
func (r *round) loadIndex(ctx context.Context) (*index, error) {
	x, failures, err := r.loadParts(ctx)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(failures...); err != nil {
		if moved := r.stillNamed(r.named)(ctx); moved != nil {
			return nil, moved
		}
		if errors.Is(err, meta.ErrFormatLevel) {
			return nil, haltError{err}
		}
	}
	transient := errors.Join(slices.DeleteFunc(slices.Clone(failures), lost)...)
	if err := r.completeIndex(ctx, x, transient); err != nil {
		return nil, err
	}
	for i, err := range failures {
		if err != nil {
			r.report.repaired(r.root.Parts[i].Key.String(), err)
		}
	}
	return x, nil
}

// loadParts reads a few parts at a time into one list, so that the index is in memory only once. It also
// returns the error of each part.
func (r *round) loadParts(ctx context.Context) (_ *index, failures []error, _ error) {
	refs, total := r.root.Parts, 0
	for _, ref := range refs {
		total += min(ref.Entries, entriesAtOnce) // The count is not verified before the part is read.
	}
	x := &index{entries: make([]pack.Entry, 0, total), parts: make([][]pack.Entry, len(refs))}
	failures = make([]error, len(refs))
	for first := 0; first < len(refs); first += partsAtOnce {
		loaded := make([][]pack.Entry, min(partsAtOnce, len(refs)-first))
		if err := forEach(ctx, partsAtOnce, len(loaded), func(i int) {
			loaded[i], failures[first+i] = r.opts.Store.LoadPart(ctx, refs[first+i])
		}); err != nil {
			return nil, nil, err
		}
		for i, entries := range loaded {
			if failures[first+i] == nil {
				x.entries = append(x.entries, entries...)
				x.parts[first+i] = slices.Clip(x.entries[len(x.entries)-len(entries):])
			}
		}
	}
	return x, failures, nil
}

// completeIndex reads the directories of the packs that the index lacks slices of. It also tries
// those that were damaged again, because an operator may have put the pack back or removed it.
// Transient is the error of the parts that may be readable later; with one, no slice is given up.
func (r *round) completeIndex(ctx context.Context, x *index, transient error) error {
	indexed := map[pack.Key]int{}
	for i := range x.entries {
		indexed[x.entries[i].Pack]++
	}
	r.packs, r.unreadable = make(map[pack.Key]pack.Ref, len(r.root.Packs)), map[pack.Key]error{}
	var doubted []pack.Ref
	for _, ref := range r.root.Packs {
		if r.packs[ref.Key] = ref; indexed[ref.Key] != ref.Slices || ref.Partial {
			doubted = append(doubted, ref)
		}
	}
	directories, err := r.readDirectories(ctx, doubted, func(ref pack.Ref) bool { return indexed[ref.Key] != ref.Slices })
	if err != nil {
		return err
	}
	replaced := map[pack.Key][]pack.Entry{}
	for i, d := range directories {
		was := doubted[i]
		switch incomplete := indexed[was.Key] != was.Slices; {
		case d.err == nil && (!d.ref.Partial || was.Partial && len(d.entries) >= was.Slices):
			r.packs[was.Key], replaced[was.Key] = d.ref, d.entries
		case !incomplete:
			if errors.Is(d.err, errGone) {
				r.unreadable[was.Key] = d.err
			}
		case transient != nil:
			return transient
		case d.err == nil || lost(d.err): // What the index and the slices' own headers still say is all that is left.
			replaced[was.Key] = mergeEntries(x.entries, was.Key, d.entries)
			was.Slices, was.Partial = len(replaced[was.Key]), true
			r.packs[was.Key], r.survey = was, true
			if errors.Is(d.err, errGone) {
				r.unreadable[was.Key] = d.err
			}
		default:
			return d.err
		}
	}
	if len(replaced) > 0 {
		x.entries = slices.DeleteFunc(slices.Clone(x.entries), func(e pack.Entry) bool { return replaced[e.Pack] != nil })
		for _, key := range slices.SortedFunc(maps.Keys(replaced), pack.Key.Compare) {
			x.entries = append(x.entries, replaced[key]...)
		}
	}
	return nil
}

// mergeEntries returns a pack's entries in the index, and the scanned ones that it lacks.
func mergeEntries(index []pack.Entry, key pack.Key, scanned []pack.Entry) []pack.Entry {
	all := slices.Clone(scanned)
	for i := range index {
		if index[i].Pack == key {
			all = append(all, index[i])
		}
	}
	slices.SortFunc(all, func(a, b pack.Entry) int { return cmp.Compare(a.At, b.At) })
	return slices.CompactFunc(all, sameSlice)
}

// storeIndex returns the parts of a sorted index. It keeps those of the root that are unchanged,
// and adds the others to garbage. Neighbouring parts that changed are merged and split again.
func (r *round) storeIndex(ctx context.Context, x *index, entries []*pack.Entry, garbage map[pack.Key]bool) (parts []pack.PartRef, _ error) {
	from := 0 // the entries before this one are in parts
	flush := func(to int) error {
		written, err := r.putParts(ctx, entries[from:to])
		parts = append(parts, written...)
		return err
	}
	// A part also takes the new shards between itself and the next, so that they make no tiny part.
	begin := func(i int) int {
		if i == 0 || i == len(r.root.Parts) {
			return min(i, 1) * len(entries)
		}
		return sort.Search(len(entries), func(j int) bool { return entries[j].Shard.Compare(r.root.Parts[i].First) >= 0 })
	}
	for i, part := range r.root.Parts {
		first, end := begin(i), begin(i+1)
		if x.parts[i] == nil || !slices.EqualFunc(x.parts[i], entries[first:end], func(a pack.Entry, b *pack.Entry) bool { return sameSlice(a, *b) }) {
			if !r.foreign(part.Key) {
				garbage[part.Key] = true
			}
			continue
		}
		if err := flush(first); err != nil {
			return nil, err
		}
		parts, from = append(parts, part), end
	}
	if err := flush(len(entries)); err != nil {
		return nil, err
	}
	return parts, nil
}

// putParts stores sorted entries as index parts, without copying all of them at once.
func (r *round) putParts(ctx context.Context, entries []*pack.Entry) (parts []pack.PartRef, _ error) {
	next := make([]pack.Entry, 0, min(len(entries), entriesAtOnce))
	for len(entries) > 0 {
		next = next[:0]
		for i, e := range entries {
			if i >= entriesAtOnce && e.Shard != entries[i-1].Shard {
				break
			}
			next = append(next, *e)
		}
		part := pack.Split(next, pack.PartSize)[0]
		written, err := r.opts.Store.PutParts(ctx, r.root.Number+1, part)
		if err != nil {
			return nil, err
		}
		parts, entries = append(parts, written...), entries[len(part):]
	}
	return parts, nil
}

func sameSlice(a, b pack.Entry) bool { return a.Pack == b.Pack && a.At == b.At }
