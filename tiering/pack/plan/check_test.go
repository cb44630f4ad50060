package plan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// This file has what the explorer checks in every state.

var errGap = errors.New("offsets are missing")

func (w *world) newestRoot(generation uint32) *root {
	for _, r := range slices.Backward(w.roots) {
		if r.Generation == generation {
			return r
		}
	}
	return &root{Root: pack.Root{Generation: generation}}
}

// view returns a shard's entries in a root and in the listed uploads that the root does not know.
func (w *world) view(r *root, shard meta.ShardID, omit pack.Key) []pack.Entry {
	entries := slices.Clone(pack.Of(r.index, shard))
	for _, o := range w.objects {
		if o.key.Kind == pack.Uploaded && o.key.Generation == r.Generation && o.key != omit && !r.Knows(o.key) {
			entries = append(entries, pack.Of(o.entries, shard)...)
		}
	}
	return entries
}

// omissions returns the zero key and, if stale is set, each upload that is not indexed.
func (w *world) omissions(generation uint32, stale bool) []pack.Key {
	keys, r := []pack.Key{{}}, w.newestRoot(generation)
	for _, o := range w.objects {
		if stale && o.key.Kind == pack.Uploaded && o.key.Generation == generation && !r.Knows(o.key) {
			keys = append(keys, o.key)
		}
	}
	return keys
}

func (w *world) manifests() (ids []pack.MarkID) {
	for _, e := range w.events {
		if e.id.Mark != 0 && e.upload == nil {
			ids = append(ids, e.id)
		}
	}
	return ids
}

func (w *world) mark(id pack.MarkID) *mark {
	for _, e := range w.events {
		if e.id == id && id.Mark != 0 {
			return e.target
		}
	}
	return nil
}

// read compares a mark's packed records from an offset on, and optionally its state, with the truth.
func (w *world) read(entries []pack.Entry, m *mark, from meta.Offset, state bool) error {
	if m == nil {
		return nil
	}
	if slices.ContainsFunc(w.objects, func(o *object) bool { return o.damaged }) {
		entries = slices.DeleteFunc(slices.Clone(entries), func(e pack.Entry) bool { return w.damaged(&e) && !e.IsCut() })
	}
	if state && m.stored != m {
		e := State(entries, m.id)
		if e == nil || w.object(e.Pack) == nil || e.StateCRC != stateOf(m.id) || e.StartOffset != m.start || e.NextOffset != m.next() {
			return fmt.Errorf("the state of mark %x is lost", stateOf(m.id))
		}
	}
	var gap error
	for _, r := range m.packed {
		r.First = max(r.First, m.start, from)
		if gaps := Gaps(entries, r.lineage, r.Range); len(gaps) > 0 {
			gap = fmt.Errorf("mark %x: %w: %v", stateOf(m.id), errGap, gaps)
		}
		for _, x := range pack.Resolve(entries, r.lineage, r.First, r.Next) {
			if w.object(x.Pack) == nil {
				return fmt.Errorf("mark %x needs %s, which is deleted", stateOf(m.id), x.Pack)
			}
			for o := x.First; o < x.Next; o++ {
				if got := x.Blocks[o-x.FirstOffset].CRC; got != m.records[o] {
					return fmt.Errorf("mark %x has a record of lineage %x at offset %d, want %x", stateOf(m.id), got, o, m.records[o])
				}
			}
		}
	}
	return gap
}

// checkReads checks all that the current cluster may read.
func (w *world) checkReads() error {
	c := &w.clusters[0]
	r := w.newestRoot(w.claim)
	entries := w.view(r, subject, pack.Key{})
	if err := w.read(w.view(r, bystander, pack.Key{}), w.bystander, 0, true); err != nil {
		return fmt.Errorf("S9: the other stream: %w", err)
	}
	if w.life != tombstoned || !w.purged {
		if err := w.read(entries, w.snapshot.mark, 0, true); err != nil {
			return fmt.Errorf("S11: the snapshot: %w", err)
		}
	}
	if c.generation == 0 || w.life != alive {
		return nil
	}
	own := c.leader.last.ID().Lineage == c.leader.lineage
	if !own {
		if err := w.read(entries, c.base, 0, true); err != nil {
			return fmt.Errorf("S11: the base of the row: %w", err)
		}
	}
	if c.leader.log != nil {
		if err := w.read(entries, c.leader.last, c.leader.log.start, own); err != nil {
			return fmt.Errorf("S9: the leader: %w", err)
		}
	}
	return nil
}

// checkRestores tries a restore with current listings, and with each that omits one root or one upload.
func (x *explorer) checkRestores(w *world) error {
	if w.life == tombstoned {
		return nil
	}
	for hidden := -1; hidden < len(w.roots); hidden++ {
		var listed []pack.RootID
		for i, r := range w.roots {
			if i != hidden {
				listed = append(listed, r.Published())
			}
		}
		id, err := newestRoot(listed, []uint32{w.marker}, w.exists, x.off)
		from := w.published(id)
		switch {
		case err != nil && hidden >= 0:
			continue // The restore lists again.
		case err != nil:
			return fmt.Errorf("S8: a restore fails: %w", err)
		case from == nil:
			return errors.New("S15: a restore takes the bucket for one without packs")
		case hidden >= 0 && (from == w.roots[len(w.roots)-1] || id.Generation >= w.served && id.Generation < w.claim):
			continue // This is checked already, or it passes over a restore that never served.
		}
		for _, omit := range w.omissions(id.Generation, hidden < 0) {
			if err := x.checkRestore(w, from, omit); err != nil {
				return fmt.Errorf("a restore from root %d of generation %d: %w", id.Number, id.Generation, err)
			}
		}
	}
	return nil
}

// checkRestore wants the mark that a restore would find if nothing had ever been rewritten or deleted.
func (x *explorer) checkRestore(w *world, from *root, omit pack.Key) error {
	entries := w.view(from, subject, omit)
	got := choose(entries, w.manifests(), x.off)
	var want *mark
	for _, e := range slices.Backward(w.events) {
		if e.upload == nil || e.upload.key != omit && (omit.ID[0] == 0 || e.upload.key.Number != omit.Number) || e.id == got {
			want = e.target
			break
		}
	}
	if got != want.ID() {
		return fmt.Errorf("S13: it continues mark %x, want %x", stateOf(got), stateOf(want.ID()))
	}
	err := w.read(entries, want, 0, true)
	if !omit.IsZero() && err != nil {
		switch gap := errors.Is(err, errGap); {
		case gap && x.skip == restoreWithoutGapCheck:
			return fmt.Errorf("S10: it succeeds, but %w", err)
		case gap, State(entries, got) == nil, x.Damages > w.left.Damages:
			return nil // The restore stops.
		}
	}
	return err
}

// checkProgress runs undisturbed rounds. They must come to rest, and leave no object that nothing
// references, no pack that could be dropped and no byte of a deleted stream that no snapshot keeps.
func (x *explorer) checkProgress(w world) error {
	c := &w.clusters[0]
	c.inherited = true
	const rounds = 5
	for serial := int8(100); ; serial++ {
		before, r := c.root, &c.rounds[0]
		err := x.start(&w, c, r, serial)
		if r.step == idle {
			return err // The catalog is from a backup.
		}
		x.plan(&w, c, r, variant{outputs: allOutputs})
		for r.step != idle && err == nil {
			err = [...]func(*world, *cluster, *compaction) error{committing: x.commit, publishing: x.publish, deleting: x.delete}[r.step](&w, c, r)
		}
		if err != nil {
			return err
		}
		if c.root == before {
			break
		}
		if serial == 100+rounds {
			return fmt.Errorf("S14: the compactor still has work after %d rounds", rounds)
		}
	}
	if err := errors.Join(w.checkReads(), x.checkRestores(&w)); err != nil {
		return fmt.Errorf("after further rounds: %w", err)
	}
	if w.life != tombstoned || w.snapshot.state != noSnapshot && (w.snapshot.state != kept || !w.purged) {
		return nil
	}
	for _, o := range w.objects {
		if len(pack.Of(o.entries, subject)) > 0 {
			return fmt.Errorf("S12: after further rounds, %s still has a slice of the deleted stream", o.key)
		}
	}
	return nil
}
