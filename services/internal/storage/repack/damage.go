package repack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Handles reports whether the compactor is responsible for damage to an object.
func Handles(key string) bool {
	return strings.HasPrefix(key, pack.Folder) || strings.HasPrefix(key, pack.RootFolder)
}

// SurveyKey is the key of the note for a lost pack whose shards are unknown.
const SurveyKey = "survey"

// readSuspects reads the catalog's notes of damaged packs, parts and roots.
func (r *round) readSuspects(ctx context.Context) (err error) {
	r.suspects, err = r.opts.Catalog.Damage().Objects(ctx)
	r.suspects = slices.DeleteFunc(r.suspects, func(d catalog.Damage) bool { return !Handles(d.Object) })
	return err
}

// lacksObjects reports whether the listing omits an object of the root, or shows another size.
func (r *round) lacksObjects() bool {
	return slices.ContainsFunc(r.root.Packs, func(p pack.Ref) bool { return r.listed[p.Key].Size != p.Size }) ||
		slices.ContainsFunc(r.root.Parts, func(p pack.PartRef) bool { return r.listed[p.Key].Size != p.Size })
}

// checkPacks reads the packs that are suspected or not listed as they should be, and notes their damaged slices.
func (r *round) checkPacks(ctx context.Context) error {
	var keys []pack.Key
	for key, ref := range r.packs {
		if r.listed[key].Size != ref.Size && r.root.Knows(key) {
			keys = append(keys, key)
		}
	}
	for _, note := range r.suspects {
		key, _ := pack.ParseKey(note.Object)
		if ref, known := r.packs[key]; known {
			keys = append(keys, key)
			if note.State == catalog.DamageGivenUp {
				ref.Partial = false
				r.packs[key], r.retired[key] = ref, true
			}
		}
	}
	slices.SortFunc(keys, pack.Key.Compare)
	keys = slices.Compact(keys)
	doubted, err := r.indexedIn(ctx, keys)
	if err != nil {
		return err
	}
	for _, directory := range slices.Concat(r.index.rebuilt, r.found) {
		if len(directory) > 0 {
			doubted[directory[0].Pack] = directory
		}
	}
	var mu sync.Mutex // It guards the round's findings.
	refOf := func(i int) pack.Ref { return cmp.Or(r.listed[keys[i]], r.packs[keys[i]]) }
	return forEachDownload(ctx, r.opts.Store, len(keys), func(i int) int64 { return refOf(i).Size }, func(i int) {
		key, entries := keys[i], doubted[keys[i]]
		data, err := r.opts.Store.PackIndex().LoadPack(ctx, refOf(i))
		mu.Lock()
		defer mu.Unlock()
		delete(r.damaged, key) // It may have been put back.
		if err != nil && !lost(err) {
			r.unreadable[key] = err
			return
		}
		if err != nil || len(pack.Inspect(key, data).Faults) > 0 {
			r.retired[key] = true
		}
		for j := range entries {
			e := &entries[j]
			if _, damage := e.In(data); damage != nil && e.BodyLen() > 0 {
				r.skip(e, cmp.Or(err, damage))
			}
		}
	})
}

// dropRepaired reduces to its header each damaged slice that a repair has made unnecessary, so that its pack
// can go. It has the shards of the other damaged slices examined.
func (r *round) dropRepaired(ctx context.Context, in *plan.Input) error {
	var damaged []*pack.Entry
	if len(r.damaged) > 0 {
		in.Index = slices.Clone(in.Index) // The parts in the bucket keep the whole entries.
		for _, entries := range [][]pack.Entry{in.Index, in.Found} {
			for i := range entries {
				if r.isDamaged(&entries[i]) && in.Fate(entries[i].Shard) == plan.Live {
					damaged = append(damaged, &entries[i])
				}
			}
		}
	}
	needs, failures := make([]need, len(damaged)), make([]error, len(damaged))
	if err := forEach(ctx, parallel, len(damaged), func(i int) {
		var needOf func(*pack.Entry) need
		if needOf, failures[i] = r.needsOf(ctx, damaged[i].Shard, in); failures[i] == nil {
			needs[i] = needOf(damaged[i])
		}
	}); err != nil {
		return err
	}
	for i, e := range damaged {
		r.awaited[e.Pack] = r.awaited[e.Pack] || needs[i] == neededByShard
		switch {
		case failures[i] != nil:
			return failures[i]
		case needs[i] == neededByShard:
			why := fmt.Sprintf("object %s is missing or damaged", e.Pack)
			if err := r.opts.Catalog.Damage().Note(ctx, catalog.Damage{Shard: e.Shard, Offset: e.FirstOffset, State: catalog.DamageSuspected, Why: why}); err != nil {
				return err
			}
		case needs[i] == notNeeded:
			r.repaired[place{e.Pack, e.At}] = true
			*e, r.retired[e.Pack] = e.HeaderOnly(), true
			r.deletes.noteMoved(e.Shard)
		}
	}
	return nil
}

// need says who needs a damaged slice.
type need uint8

const (
	neededByShard need = iota
	neededBySnapshot
	notNeeded
)

// needsOf returns a function that says who needs a slice of a shard. All its calls share their requests.
func (r *round) needsOf(ctx context.Context, id meta.ShardID, in *plan.Input) (func(*pack.Entry) need, error) {
	always := func(*pack.Entry) need { return neededByShard }
	row, err := r.opts.Catalog.Shard(ctx, id)
	if errors.Is(err, meta.ErrNotFound) {
		return always, nil // A restore has left it out.
	} else if err != nil {
		return nil, err
	}
	if note, err := r.opts.Catalog.Damage().OfShard(ctx, id); err != nil || note.Revision != 0 {
		return always, err // Its repair has not finished.
	}
	m, err := r.opts.Store.Newest(ctx, id, row.Lineage, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
	var pins []func() (*tiering.Manifest, error)
	for _, pin := range in.Pins[id] {
		pins = append(pins, sync.OnceValues(func() (*tiering.Manifest, error) {
			return r.opts.Store.LoadManifest(ctx, id, tiering.ManifestID(pin.ID))
		}))
	}
	return func(e *pack.Entry) need {
		if err != nil || m == nil && e.Lineage >= row.Lineage || m != nil && (uses(m, e) || e.Lineage >= row.Lineage && pack.MarkID(m.ID()).Compare(e.ID()) < 0) {
			return neededByShard
		}
		// The log knows nothing of a manifest that a repair has stored for the mark of a slice.
		isNewest := func(x pack.Entry) bool { return x.Shard == e.Shard && x.ID() == pack.MarkID(m.ID()) }
		if m != nil && !m.Derived && m.Lineage == row.Lineage &&
			(r.behind || slices.ContainsFunc(pack.Of(in.Index, e.Shard), isNewest) || slices.ContainsFunc(in.Found, isNewest)) {
			return neededByShard
		}
		if in.Frozen {
			return neededBySnapshot
		}
		for _, load := range pins {
			if pinned, err := load(); err != nil || uses(pinned, e) {
				return neededBySnapshot
			}
		}
		return notNeeded
	}, nil
}

// uses reports whether a manifest may need the records or the state of a slice.
func uses(m *tiering.Manifest, e *pack.Entry) bool {
	return slices.ContainsFunc(m.Packed, func(p tiering.PackedRange) bool {
		return p.Lineage >= e.Lineage && max(p.First, e.FirstOffset) < min(p.Next, e.NextOffset)
	}) || m.Derived && pack.MarkID(m.ID()) == e.ID()
}

// updateSuspects keeps a note for each pack of the root that is damaged, and removes the others.
func (r *round) updateSuspects(ctx context.Context) error {
	notes := map[string]catalog.Damage{}
	for _, note := range r.suspects {
		notes[note.Object] = note
	}
	var failed error
	for _, ref := range r.root.Packs {
		if !ref.Partial && !r.retired[ref.Key] && r.damaged[ref.Key] == nil && r.unreadable[ref.Key] == nil {
			continue
		}
		note := notes[ref.Key.String()]
		delete(notes, ref.Key.String())
		if ref.Partial && note.State != catalog.DamageLost {
			note.Object, note.State = ref.Key.String(), catalog.DamageLost
			note.Why = fmt.Sprintf("pack %s is damaged, and may have held records of any stream", ref.Key)
			r.survey, failed = true, cmp.Or(failed, r.opts.Catalog.Damage().Note(ctx, note))
		}
	}
	for _, note := range notes {
		failed = cmp.Or(failed, r.opts.Catalog.Damage().Clear(ctx, note))
	}
	if r.survey {
		failed = cmp.Or(failed, r.opts.Catalog.Damage().Note(ctx, catalog.Damage{Object: SurveyKey, State: catalog.DamageSuspected}))
	}
	return failed
}

// rebuildRoot goes on from an empty root in the place of a lost one, so that the round indexes all packs
// again. It returns cause if the bucket shows that the catalog is out of date.
func (r *round) rebuildRoot(ctx context.Context, cause error) error {
	named := r.state.Root
	id := pack.RootID{Generation: named.Generation, Number: named.Number}
	roots, err := r.opts.Store.PackIndex().ListRoots(ctx)
	if err != nil {
		return err
	}
	again, err := r.opts.Store.PackIndex().ListPacks(ctx, pack.Folder) // A pack that both listings omit is lost.
	if err != nil {
		return err
	}
	for _, ref := range again {
		r.listed[ref.Key] = ref
	}
	later := len(roots) > 0 && roots[len(roots)-1].Compare(id) > 0
	for key := range r.listed {
		later = later || key.Kind != pack.Uploaded && key.Generation == id.Generation && key.Number > id.Number+1
	}
	if later {
		return cause
	}
	r.report.repaired(id.String(), cause)
	r.named, r.root = named, &pack.Root{Generation: id.Generation, Number: id.Number}
	r.rootless, r.survey = true, true
	return nil
}
