package repack

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// index is the index of the root with which a round begins.
type index struct {
	loaded  pack.Key // the part that was read last
	entries []pack.Entry

	replaced map[pack.Key]bool // the packs whose entries in the parts are ignored
	rebuilt  [][]pack.Entry    // their directories
}

// partContents says for each readable part how many slices it has of each pack.
type partContents map[pack.Key]map[pack.Key]int

// checkIndex counts the entries of the root's parts, except those that an earlier round has counted. Where they
// do not have all slices of a pack, it takes those from the pack's directory. If that is damaged too, the pack is
// marked as partial, and all shards are checked for the slices that are lost.
func (r *round) checkIndex(ctx context.Context) error {
	known, failures := r.contents, make([]error, len(r.root.Parts))
	r.contents = partContents{}
	for i, ref := range slices.Backward(r.root.Parts) { // The first part stays in memory for the first window.
		counts := known[ref.Key]
		if counts == nil || i == 0 {
			if failures[i] = r.readPart(ctx, ref); failures[i] != nil {
				continue
			}
			counts = map[pack.Key]int{}
			for j := range r.index.entries {
				counts[r.index.entries[j].Pack]++
			}
		}
		r.contents[ref.Key] = counts
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := errors.Join(failures...); err != nil {
		if moved := r.stillNamed(r.named)(ctx); moved != nil {
			return moved
		}
		if errors.Is(err, meta.ErrFormatLevel) {
			return haltError{err}
		}
	}
	transient := errors.Join(slices.DeleteFunc(slices.Clone(failures), lost)...)
	if err := r.completeIndex(ctx, transient); err != nil {
		return err
	}
	for i, err := range failures {
		if err != nil {
			r.report.repaired(r.root.Parts[i].Key.String(), err)
		}
	}
	return nil
}

func (r *round) readPart(ctx context.Context, ref pack.PartRef) error {
	x := &r.index
	if x.loaded == ref.Key {
		return nil
	}
	x.loaded, x.entries = pack.Key{}, nil
	entries, err := r.opts.Store.PackIndex().LoadPart(ctx, ref)
	if err == nil {
		x.loaded, x.entries = ref.Key, entries
	}
	return err
}

// loadPart returns the read-only entries of a part, or none if checkIndex could not read it. A part that has become
// unreadable since it was counted fails the round, and the next one rebuilds it.
func (r *round) loadPart(ctx context.Context, i int) ([]pack.Entry, error) {
	if len(r.root.Parts) == 0 || r.contents[r.root.Parts[i].Key] == nil {
		return nil, nil
	}
	if err := r.readPart(ctx, r.root.Parts[i]); err != nil {
		r.contents = nil
		return nil, cmp.Or(r.stillNamed(r.named)(ctx), err)
	}
	return r.index.entries, nil
}

// indexedIn returns the entries that the parts have of some packs.
func (r *round) indexedIn(ctx context.Context, keys []pack.Key) (map[pack.Key][]pack.Entry, error) {
	byPack := map[pack.Key][]pack.Entry{}
	for _, key := range keys {
		byPack[key] = nil
	}
	for i, part := range r.root.Parts {
		if !slices.ContainsFunc(keys, func(key pack.Key) bool { return r.contents[part.Key][key] > 0 }) {
			continue
		}
		entries, err := r.loadPart(ctx, i)
		if err != nil {
			return nil, err
		}
		for j := range entries {
			if list, wanted := byPack[entries[j].Pack]; wanted {
				byPack[entries[j].Pack] = append(list, entries[j])
			}
		}
	}
	return byPack, nil
}

// completeIndex reads the directories of the packs that the index lacks slices of. It also tries
// those that were damaged again, because an operator may have put the pack back or removed it.
// Transient is the error of the parts that may be readable later; with one, no slice is given up.
func (r *round) completeIndex(ctx context.Context, transient error) error {
	indexed := map[pack.Key]int{}
	for _, counts := range r.contents {
		for key, n := range counts {
			indexed[key] += n
		}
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
			left, err := r.indexedIn(ctx, []pack.Key{was.Key})
			if err != nil {
				return err
			}
			replaced[was.Key] = mergeEntries(left[was.Key], d.entries)
			was.Slices, was.Partial = len(replaced[was.Key]), true
			r.packs[was.Key], r.survey = was, true
			if errors.Is(d.err, errGone) {
				r.unreadable[was.Key] = d.err
			}
		default:
			return d.err
		}
	}
	r.index.replaced = map[pack.Key]bool{}
	for key, entries := range replaced {
		if len(entries) > 0 {
			r.index.replaced[key], r.index.rebuilt = true, append(r.index.rebuilt, entries)
		}
	}
	return nil
}

// mergeEntries returns a pack's entries in the index, and the scanned ones that it lacks.
func mergeEntries(indexed, scanned []pack.Entry) []pack.Entry {
	all := slices.Concat(scanned, indexed)
	slices.SortFunc(all, func(a, b pack.Entry) int { return cmp.Compare(a.At, b.At) })
	return slices.CompactFunc(all, sameSlice)
}

// storeIndex returns the parts of the next index. It keeps those of the root that are unchanged,
// and adds the others to garbage. Neighbouring parts that changed are merged and split again.
func (r *round) storeIndex(ctx context.Context, result plan.Result, garbage map[pack.Key]bool) ([]pack.PartRef, error) {
	out, changed := partWriter{round: r}, true
	for i, w := range r.windows {
		if len(r.root.Parts) > 0 && (i == 0 || w.part != r.windows[i-1].part) {
			part := r.root.Parts[w.part]
			changed = r.partChanged(i, result)
			if !changed {
				if err := out.flush(ctx, 0); err != nil {
					return nil, err
				}
				out.parts = append(out.parts, part)
			} else if !r.foreign(part.Key) {
				garbage[part.Key] = true
			}
		}
		if !changed && !w.deleted || len(r.keptSlices(i, i+1, result)) == 0 {
			continue
		}
		loaded, err := r.loadWindow(ctx, i, r.written)
		if err != nil {
			return nil, err
		}
		entries, purging := r.totals.Index(loaded)
		if w.deleted {
			r.noteHeld(entries, purging)
		}
		if changed {
			r.keepUnrewritten(entries)
			if err := out.add(ctx, entries); err != nil {
				return nil, err
			}
		}
	}
	err := out.flush(ctx, 0)
	return out.parts, err
}

// partChanged reports whether the part that begins with a window gains or loses entries. Packs are
// immutable, so it is enough to count the entries of each.
func (r *round) partChanged(first int, result plan.Result) bool {
	part, end := r.windows[first].part, first
	for end < len(r.windows) && r.windows[end].part == part {
		end++
	}
	was, now := r.contents[r.root.Parts[part].Key], r.keptSlices(first, end, result)
	return was == nil || !maps.Equal(was, now)
}

// keptSlices returns how many slices each kept pack has in a range of windows.
func (r *round) keptSlices(first, end int, result plan.Result) map[pack.Key]int {
	counts := r.totals.Slices(first, end)
	for _, key := range result.Delete {
		delete(counts, key)
	}
	return counts
}

// partWriter stores sorted entries as index parts.
type partWriter struct {
	*round
	waiting []pack.Entry
	parts   []pack.PartRef
}

// add takes all entries of the next shards, and stores the parts that are full.
func (w *partWriter) add(ctx context.Context, entries []*pack.Entry) error {
	w.waiting = slices.Grow(w.waiting, len(entries))
	for _, e := range entries {
		w.waiting = append(w.waiting, *e)
	}
	return w.flush(ctx, 1)
}

// flush stores the waiting entries, except for the given number of parts at their end.
func (w *partWriter) flush(ctx context.Context, except int) error {
	runs, stored := pack.Split(w.waiting, w.sizes.part), 0
	for i := range len(runs) - except {
		parts, err := w.opts.Store.PackIndex().PutParts(ctx, w.root.Number+1, runs[i])
		if err != nil {
			return err
		}
		w.parts, stored = append(w.parts, parts...), stored+len(runs[i])
	}
	w.waiting = slices.Delete(w.waiting, 0, stored)
	return nil
}

func sameSlice(a, b pack.Entry) bool { return a.Pack == b.Pack && a.At == b.At }
