package plan

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// This file models the compactor's driver. Each function is one step, and any other event may
// happen between two steps. A commit with an unknown outcome is a crash before or after it.

// variant is how one round's reads and writes turn out.
type variant struct {
	omit      pack.Key // the listing omits this pack
	lostEntry int      // the index lacks the entry before this position, unless it is 0
	outputs   int      // at most this many packs are written
}

const allOutputs = 99

// compactorActions offers the next steps of a cluster's compactors.
func (x *explorer) compactorActions(w *world, ci int) {
	started := false
	for ri := range max(x.Compactors, 1) {
		do := func(name string, f func(w *world, c *cluster, r *compaction) error) {
			x.try(w, fmt.Sprintf("compactor %d of generation %d %s", ri, w.clusters[ci].generation, name), func(w *world) error {
				return f(w, &w.clusters[ci], &w.clusters[ci].rounds[ri])
			})
		}
		r := &w.clusters[ci].rounds[ri]
		switch r.step {
		case idle:
			if w.left.Rounds > 0 && !started {
				started = true
				do("starts", func(w *world, c *cluster, r *compaction) error {
					w.left.Rounds--
					return x.start(w, c, r, x.Rounds-w.left.Rounds)
				})
			}
			continue
		case planning:
			for _, v := range x.variants(w, &w.clusters[ci], r) {
				do(v.String(), func(w *world, c *cluster, r *compaction) error {
					w.left.Omissions -= int8(bit(!v.omit.IsZero()))
					w.left.LostEntries -= int8(bit(v.lostEntry > 0))
					x.plan(w, c, r, v)
					return nil
				})
			}
		case committing:
			do("commits", x.commit)
		case publishing:
			do("publishes", x.publish)
		case deleting:
			do("deletes "+r.stages[0][0], x.delete)
		}
		if w.left.Crashes > 0 && r.step != planning {
			do("crashes", func(w *world, _ *cluster, r *compaction) error {
				w.left.Crashes--
				*r = compaction{}
				return nil
			})
		}
	}
}

func (v variant) String() string {
	switch v {
	case variant{outputs: allOutputs}:
		return "plans and rewrites"
	case variant{}:
		return "plans"
	}
	return fmt.Sprintf("plans with at most %d outputs, without pack %d-%d and entry %d", v.outputs, v.omit.Number, v.omit.ID[0], v.lostEntry)
}

func (x *explorer) variants(w *world, c *cluster, r *compaction) []variant {
	list := []variant{{outputs: allOutputs}, {}}
	if w.left.Omissions > 0 {
		for _, o := range w.objects {
			if o.key.Kind.IsPack() && c.owns(o.key) && (!r.from.Knows(o.key) || x.skip == deleteUnlisted) {
				list = append(list, variant{omit: o.key, outputs: allOutputs})
			}
		}
	}
	if w.left.LostEntries > 0 {
		for i := range r.from.index {
			list = append(list, variant{lostEntry: i + 1, outputs: allOutputs})
		}
	}
	return list
}

func (c *cluster) owns(key pack.Key) bool {
	return key.Generation == c.generation || key.Generation < c.generation && c.inherited
}

// start reads the catalog, checks its root and publishes that if a predecessor has not.
func (x *explorer) start(w *world, c *cluster, r *compaction, serial int8) error {
	superseded := w.published(pack.RootID{Generation: c.generation, Number: c.root.Number + 1}) != nil
	missing := w.object(c.root.Draft()) == nil
	if c.root.Number == 1 { // The first root has no draft.
		missing = w.published(c.root.Published()) == nil
	}
	if (superseded || missing) && x.skip != skipRootCheck {
		return nil
	}
	if err := w.putRoot(c, c.root); err != nil {
		return err
	}
	*r = compaction{step: planning, serial: serial, from: c.root, cuts: c.cuts, abandons: w.left.Abandons, snapshots: w.left.Snapshots, snapshot: w.snapshot}
	return nil
}

// putRoot publishes a root.
func (w *world) putRoot(c *cluster, r *root) error {
	switch old := w.published(r.Published()); {
	case old == nil:
		w.roots = append(slices.Clip(w.roots), r)
		slices.SortFunc(w.roots, func(a, b *root) int { return a.Published().Compare(b.Published()) })
	case old.sum != r.sum:
		return fmt.Errorf("S7: root %d is published with two contents", r.Number)
	}
	for _, cut := range c.cuts {
		if slices.ContainsFunc(pack.Of(r.index, subject), func(e pack.Entry) bool { return e.ID() == cut.id }) {
			w.record(cut)
		}
	}
	return nil
}

// clearCuts removes the cuts that a finished round began with from the catalog.
func (c *cluster) clearCuts(r *compaction) {
	c.cuts = slices.DeleteFunc(slices.Clone(c.cuts), func(cut event) bool { return slices.Contains(r.cuts, cut) })
}

// input lists the bucket and stores the pending cuts.
func (x *explorer) input(w *world, c *cluster, r *compaction, v variant) Input {
	fate := Live
	if w.life == tombstoned || w.life == rowDeleted && x.skip == dropBeforeTombstone {
		fate = Deleted + Fate(bit(w.purged))
	}
	in := Input{
		Packs: r.from.Packs, Index: r.from.index, Frozen: r.snapshot.state == taking || r.snapshot.state == captured,
		Fate:    func(id meta.ShardID) Fate { return fate * Fate(bit(id == subject)) },
		Foreign: func(key pack.Key) bool { return !c.owns(key) },
		Limits:  Limits{Fanout: 2}, off: x.off,
	}
	if x.Damages > 0 {
		in.Damaged = w.damaged
	}
	if m := r.snapshot.mark; r.snapshot.state == kept && m != nil {
		in.Pins = map[meta.ShardID][]Pin{subject: {{m.id, m.next()}}}
	}
	if v.lostEntry > 0 {
		in.Index = slices.Concat(in.Index[:v.lostEntry-1], in.Index[v.lostEntry:])
	}
	for _, o := range w.objects {
		listed := o.key != v.omit && (o.key.Kind == pack.Uploaded || o.key.Kind == pack.Rewritten && x.skip != listUploadsOnly)
		if listed && c.owns(o.key) && !r.from.Knows(o.key) {
			in.Found = append(in.Found, o.entries...)
		}
	}
	var cuts []pack.Entry
	for _, cut := range r.cuts {
		if !slices.ContainsFunc(pack.Of(r.from.index, subject), func(e pack.Entry) bool { return e.ID() == cut.id }) {
			cuts = append(cuts, cutOf(subject, cut.id.Lineage, cut.target))
		}
	}
	if len(cuts) > 0 {
		in.Found = append(in.Found, r.write(w, 0, cuts)...)
	}
	return in
}

// write stores the round's nth pack and returns its directory.
func (r *compaction) write(w *world, n int, entries []pack.Entry) []pack.Entry {
	key := pack.Key{Generation: r.from.Generation, Kind: pack.Rewritten, Number: r.from.Number + 1}
	key.ID[0], key.ID[1] = byte(r.serial), byte(n)
	o := newObject(key, entries...)
	w.put(o)
	return o.entries
}

// plan runs the code under test, and uploads the new packs and the draft of the root.
func (x *explorer) plan(w *world, c *cluster, r *compaction, v variant) {
	round := beginRound(x.input(w, c, r, v))
	var written []pack.Entry
	n := 0
	for _, rewrite := range round.rewrites() {
		if slices.ContainsFunc(rewrite.Inputs, func(key pack.Key) bool { return w.object(key) == nil }) {
			continue
		}
		for _, output := range rewrite.Outputs {
			if n++; n <= v.outputs {
				var entries []pack.Entry
				for _, run := range output {
					entries = append(entries, joined(run))
				}
				written = append(written, r.write(w, n, entries)...)
			}
		}
	}
	res := round.finish(written)
	if v.lostEntry > 0 { // The entry is rebuilt from the directory of its pack.
		if lost := r.from.index[v.lostEntry-1]; slices.Contains(res.Keep, lost.Pack) {
			res.Index = append(res.Index, lost)
			pack.Sort(res.Index)
		}
	}
	garbage := res.Delete
	if x.skip == deleteUnlisted && r.from.Knows(v.omit) {
		garbage, res.Changed = append(garbage, v.omit), true
	}
	if !res.Changed {
		r.next = r.from
		c.clearCuts(r)
		x.beginDeleting(w, r)
		return
	}
	for _, o := range w.objects {
		if _, listed := slices.BinarySearchFunc(r.from.Delete, o.key, pack.Key.Compare); listed || o.key.Kind == pack.Draft && c.owns(o.key) {
			garbage = append(garbage, o.key)
		}
	}
	r.next = newRoot(pack.RootID{Generation: c.generation, Number: r.from.Number + 1}, r.serial, res.Index, garbage)
	w.put(newObject(r.next.Draft()))
	r.step, r.snapshot = committing, snapshot{}
}

func (x *explorer) commit(w *world, c *cluster, r *compaction) error {
	if c.root != r.from && x.skip != commitBlindly ||
		w.left.Snapshots != r.snapshots && x.skip != commitDespiteSnapshot ||
		w.left.Abandons != r.abandons && x.skip != commitDespiteCut {
		*r = compaction{}
		return nil
	}
	c.root, *r = r.next, compaction{step: publishing, next: r.next, cuts: r.cuts}
	if x.skip == deleteUnpublished {
		x.beginDeleting(w, r)
	}
	return nil
}

func (x *explorer) publish(w *world, c *cluster, r *compaction) error {
	next := r.next
	if c.root != next && x.skip != publishBlindly {
		*r = compaction{}
		return nil
	}
	err := w.putRoot(c, next)
	c.clearCuts(r)
	x.beginDeleting(w, r)
	return err
}

func (x *explorer) beginDeleting(w *world, r *compaction) {
	stages, _ := deletions(&r.next.Root, w.exists, x.off) // The model's requests do not fail.
	if *r = (compaction{step: deleting, next: r.next, stages: stages}); len(stages) == 0 {
		*r = compaction{}
	}
}

// delete carries out one stage. The delete window lets it count as one step with the check of the claim.
func (x *explorer) delete(w *world, c *cluster, r *compaction) error {
	if w.claim != c.generation && x.skip != deleteUnclaimed {
		*r = compaction{}
		return nil
	}
	for _, name := range r.stages[0] {
		if id, ok := x.rootID(name); ok {
			w.roots = slices.DeleteFunc(slices.Clone(w.roots), func(r *root) bool { return r.Published() == id })
			continue
		}
		key, err := x.objectKey(name)
		if err != nil {
			return err
		}
		if !c.owns(key) {
			return fmt.Errorf("S8: generation %d deletes %s, which it has not inherited", c.generation, key)
		}
		w.remove(key)
	}
	if r.stages = r.stages[1:]; len(r.stages) == 0 {
		*r = compaction{}
	}
	return nil
}

func (x *explorer) rootID(name string) (pack.RootID, bool) {
	if name[0] != pack.RootFolder[0] {
		return pack.RootID{}, false
	}
	id, err := pack.ParseRootID(name)
	return id, err == nil
}

// objectKey is [pack.ParseKey] with a cache.
func (x *explorer) objectKey(name string) (key pack.Key, err error) {
	key, known := x.keys[name]
	if !known {
		key, err = pack.ParseKey(name)
		x.keys[name] = key
	}
	return key, err
}
