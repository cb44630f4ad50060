package plan

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// This file models everything but the compactor: leaders, snapshots, abandons, deletes and restores.

func (x *explorer) actions(w *world) {
	for ci := range w.clusters {
		if c := &w.clusters[ci]; c.generation != 0 {
			x.leaderActions(w, "the leader", func(w *world) *leader { return &w.clusters[ci].leader })
			x.leaderActions(w, "the deposed leader", func(w *world) *leader { return &w.clusters[ci].deposed })
			x.compactorActions(w, ci)
		}
	}
	x.duplicateActions(w)
	x.damageActions(w)
	x.restoreActions(w)
	if w.clusters[0].generation != 0 {
		x.snapshotActions(w)
		x.abandonActions(w)
		x.operatorActions(w)
	}
}

// leaderActions commits a mark and uploads it. A mark that is not uploaded is invisible here.
func (x *explorer) leaderActions(w *world, who string, get func(*world) *leader) {
	l := get(w)
	if l.lineage == 0 || w.life != alive {
		return
	}
	archive := func(what string, count func(*budget) *int8, record, trim, manifest bool) {
		if *count(&w.left) == 0 {
			return
		}
		x.try(w, fmt.Sprintf("%s of lineage %x archives %s", who, recordOf(l.lineage), what), func(w *world) error {
			*count(&w.left)--
			l := get(w)
			m := l.archive(record, trim, manifest)
			l.last, l.log = m, m
			e := event{id: m.id, target: m}
			if !manifest {
				e.upload = x.upload(w, m)
			}
			w.record(e)
			return nil
		})
	}
	archive("a record", func(b *budget) *int8 { return &b.Records }, true, false, false)
	archive("a segment", func(b *budget) *int8 { return &b.Segments }, true, false, true)
	archive("a command", func(b *budget) *int8 { return &b.Commands }, false, false, false)
	if l.log != nil && l.log.start < l.log.next() {
		archive("a trim", func(b *budget) *int8 { return &b.Trims }, false, true, false)
	}
}

func (x *explorer) upload(w *world, m *mark) *object {
	entries := []pack.Entry{m.slice(subject)}
	if x.Bystander && w.bystander == nil && w.claim == 1 {
		w.bystander = leader{lineage: meta.NewLineage(1, 0)}.archive(true, false, false)
		entries = append(entries, w.bystander.slice(bystander))
	}
	key := pack.Key{Generation: m.id.Lineage.Generation(), Kind: pack.Uploaded, Number: uint64(m.id.Lineage.Counter())<<4 | uint64(m.id.Mark)}
	o := newObject(key, entries...)
	w.put(o)
	return o
}

func (x *explorer) duplicateActions(w *world) {
	for _, e := range w.events {
		if e.upload == nil || w.left.Duplicates == 0 {
			continue
		}
		again := func(how string, o *object) {
			x.try(w, fmt.Sprintf("mark %x arrives again %s", stateOf(e.id), how), func(w *world) error {
				w.left.Duplicates--
				w.put(o)
				return nil
			})
		}
		if w.object(e.upload.key) == nil {
			again("under its old key", e.upload)
		}
		key := e.upload.key
		key.ID[0] = byte(w.left.Duplicates)
		again("under a new key", newObject(key, e.upload.entries[0]))
	}
}

// damageActions damages a slice that has a duplicate. Damage to the only copy is a loss by any
// rule, and so is damage that the compactor cannot know of before it deletes the duplicate.
func (x *explorer) damageActions(w *world) {
	if c := &w.clusters[0]; w.left.Damages > 0 && c.generation != 0 && c.rounds[0].step == idle && c.rounds[1].step == idle && len(c.root.Delete) == 0 && c.abandon.root == nil {
		for _, o := range w.objects {
			damaged := *o
			damaged.damaged = true
			after := *w
			after.left.Damages--
			if after.put(&damaged); o.key.Kind.IsPack() && after.checkReads() == nil && x.checkRestores(&after) == nil {
				x.try(w, "a slice is damaged in "+o.key.String(), func(w *world) error {
					w.left.Damages--
					w.put(&damaged)
					return nil
				})
			}
		}
	}
}

func (x *explorer) snapshotActions(w *world) {
	set := func(name string, s snapshot) {
		x.try(w, name, func(w *world) error {
			w.left.Snapshots -= int8(bit(s.state == taking))
			w.snapshot = s
			return nil
		})
	}
	switch c := &w.clusters[0]; w.snapshot.state {
	case noSnapshot:
		if w.left.Snapshots > 0 && w.life == alive {
			set("a snapshot begins", snapshot{state: taking})
		}
	case taking:
		m := c.leader.last
		if m.ID().Lineage != c.leader.lineage {
			m = c.base
		} else if x.skip == captureCachedMark && m.parent != nil {
			m = m.parent // The newest mark is uploaded, but not confirmed.
		}
		if w.life != alive {
			m = nil
		} else {
			x.findNewest(w, "the snapshot", func(w *world, m *mark) { w.snapshot = snapshot{captured, m} })
		}
		set(fmt.Sprintf("the snapshot captures mark %x", stateOf(m.ID())), snapshot{captured, m})
	case captured:
		set("the snapshot is kept", snapshot{kept, w.snapshot.mark})
	case kept:
		set("the snapshot is deleted", snapshot{})
	}
}

func (x *explorer) abandonActions(w *world) {
	c := &w.clusters[0]
	if w.left.Abandons == 0 || w.life != alive {
		return
	}
	if c.abandon.root == nil {
		x.findNewest(w, "an abandon", func(w *world, m *mark) { w.clusters[0].abandon = abandonment{c.root, m} })
		return
	}
	base, lineage := c.abandon.base, c.leader.lineage+1
	commit := func(from string, l leader) {
		x.try(w, "the abandon continues from "+from, func(w *world) error {
			c := &w.clusters[0]
			read := c.abandon.root
			if c.abandon = (abandonment{}); c.root == read || x.skip == abandonBlindly {
				w.left.Abandons--
				c.base, c.leader, c.deposed = base, l, c.leader
				c.cuts = append(slices.Clip(c.cuts), event{id: pack.MarkID{Lineage: lineage}, target: base})
			}
			return nil
		})
	}
	commit("the bucket", leader{lineage, base, base})
	if base != nil {
		commit("a replica that lacks the last mark", leader{lineage, base.parent, base})
	}
	if c.leader.last != base {
		commit("a replica with the leader's log", leader{lineage, c.leader.last, c.leader.log})
	}
}

// findNewest looks for the shard's newest mark in the bucket, once the catalog's root is published.
func (x *explorer) findNewest(w *world, who string, found func(*world, *mark)) {
	c := &w.clusters[0]
	if w.published(c.root.Published()) == nil && x.skip != readBehindCatalog {
		return
	}
	for _, omit := range w.omissions(c.generation, w.left.Omissions > 0) {
		m := c.base
		if id := w.newestIn(c.leader.lineage, omit); !id.IsZero() {
			m = w.mark(id)
		}
		x.try(w, fmt.Sprintf("%s finds mark %x in the bucket", who, stateOf(m.ID())), func(w *world) error {
			w.left.Omissions -= int8(bit(!omit.IsZero()))
			found(w, m)
			return nil
		})
	}
}

// newestIn returns the newest mark of a lineage that a reader finds.
func (w *world) newestIn(lineage meta.Lineage, omit pack.Key) pack.MarkID {
	entries := slices.DeleteFunc(w.view(w.newestRoot(lineage.Generation()), subject, omit), func(e pack.Entry) bool { return e.Lineage != lineage || e.Stateless })
	return Choose(entries, slices.DeleteFunc(w.manifests(), func(id pack.MarkID) bool { return id.Lineage != lineage })...)
}

func (x *explorer) operatorActions(w *world) {
	do := func(name string, f func(w *world, c *cluster)) {
		x.try(w, name, func(w *world) error {
			f(w, &w.clusters[0])
			return nil
		})
	}
	c := &w.clusters[0]
	if w.left.Deletes > 0 && w.life == alive {
		do("the stream is deleted", func(w *world, _ *cluster) { w.left.Deletes, w.life = w.left.Deletes-1, rowDeleted })
		if x.Snapshots > 0 {
			do("the stream is purged", func(w *world, _ *cluster) { w.left.Deletes, w.life, w.purged = w.left.Deletes-1, rowDeleted, true })
		}
	}
	if w.life == rowDeleted {
		do("the tombstone is stored", func(w *world, _ *cluster) { w.life = tombstoned })
	}
	if c.generation > 1 && !c.inherited {
		do("the cluster inherits", func(_ *world, c *cluster) { c.inherited = true })
	}
	switch {
	case w.left.Backups > 0 && c.backup == nil:
		do("the catalog is backed up", func(_ *world, c *cluster) { c.backup = c.root })
	case w.left.Backups > 0 && c.backup != c.root:
		do("the backup is put back", func(w *world, c *cluster) {
			w.left.Backups--
			c.root, c.backup, c.rounds = c.backup, nil, [2]compaction{}
		})
	}
}

// restoreActions claims the bucket and publishes a root, and then serves. A restore may also
// replace one that has not served yet.
func (x *explorer) restoreActions(w *world) {
	if w.restored.generation != 0 {
		x.try(w, "the restored cluster serves", func(w *world) error {
			w.clusters[0], w.restored, w.served = w.restored, cluster{}, w.claim
			if x.skip != serveWithoutMarker {
				w.marker = w.claim
			}
			return nil
		})
	}
	if w.left.Restores == 0 {
		return
	}
	from := w.roots[len(w.roots)-1] // checkRestores shows that stale listings of roots lead here too.
	for _, omit := range w.omissions(from.Generation, w.left.Omissions > 0) {
		entries := w.view(from, subject, omit)
		targets := []*mark{w.mark(choose(entries, w.manifests(), x.off))}
		if w.snapshot.state == kept && w.life != tombstoned {
			targets = append(targets, w.snapshot.mark)
		}
		for _, m := range targets {
			if w.life != tombstoned && w.read(entries, m, 0, true) != nil {
				continue // The restore stops.
			}
			x.try(w, fmt.Sprintf("a restore continues mark %x", stateOf(m.ID())), func(w *world) error {
				w.left.Omissions -= int8(bit(!omit.IsZero()))
				return x.restore(w, from, omit, m)
			})
		}
	}
}

func (x *explorer) restore(w *world, from *root, omit pack.Key, base *mark) error {
	w.left.Restores--
	w.claim++
	lineage := meta.NewLineage(w.claim, 0)
	index := slices.Concat(w.view(from, subject, omit), w.view(from, bystander, omit))
	if w.life == rowDeleted {
		w.life, w.purged = alive, false
	}
	if w.snapshot.state != kept || !omit.IsZero() && w.read(w.view(from, subject, omit), w.snapshot.mark, 0, true) != nil {
		w.snapshot = snapshot{}
	}
	if len(w.view(from, bystander, omit)) == 0 {
		w.bystander = nil
	}
	cuts := []pack.Entry{cutOf(bystander, lineage, w.bystander)}
	if w.life == alive {
		cuts = append(cuts, cutOf(subject, lineage, base))
		w.record(event{id: pack.MarkID{Lineage: lineage}, target: base})
	}
	if x.skip != restoreWithoutCuts {
		o := newObject(pack.Key{Generation: w.claim, Kind: pack.Rewritten, Number: 1}, cuts...)
		w.put(o)
		index = append(index, o.entries...)
	}
	pack.Sort(index)
	first := newRoot(pack.RootID{Generation: w.claim, Number: 1}, 0, index, nil)
	w.restored = cluster{generation: w.claim, root: first, base: base, leader: leader{lineage, base, base}}
	if w.clusters[0].generation != 0 && x.OldRuns {
		w.clusters[1] = w.clusters[0]
		w.clusters[1].abandon, w.clusters[1].backup = abandonment{}, nil
	}
	w.clusters[0] = cluster{}
	return w.putRoot(&w.restored, first)
}
