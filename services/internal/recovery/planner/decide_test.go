package planner

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// world is one shard through all the clusters of a bucket. Each record is a number of its own, and each
// archive mark is the number of its records.
type world struct {
	timelines, packs bool // what the bucket records

	steps     string
	records   map[meta.Lineage][]int
	objects   []*fact
	timeline  meta.Timeline
	base      catalog.Base // as the journal has it
	newest    catalog.Base
	replaced  meta.Lineage // by the last restore
	snapshots []world
	unreached bool // of a snapshot
}

var simulated = catalog.StreamRow{Name: meta.StreamName{Namespace: "t", Name: "s"}, Incarnation: 1, Shards: 1}

func (w *world) archive(l meta.Lineage) catalog.Base {
	w.records[l] = append(slices.Clip(w.records[l]), len(w.steps))
	n := len(w.records[l])
	w.objects = append(w.objects, &fact{Manifest: &tiering.ManifestID{Lineage: l, Mark: meta.LSN(n)}})
	return catalog.Base{Lineage: l, Mark: meta.LSN(n), Next: meta.Offset(n)}
}

func (w *world) at(id tiering.ManifestID) []int { return w.records[id.Lineage][:id.Mark] }

// begin continues the newest mark in another lineage.
func (w *world) begin(t meta.Timeline) {
	w.timeline, w.records[t.Lineage] = t, w.at(markOf(w.newest))
	if w.packs {
		w.objects = append(w.objects, &fact{Entry: &pack.Entry{Header: pack.Cut(simulated.Shard(0), t.Lineage, pack.MarkID(markOf(w.newest)), w.newest.Next)}})
	}
}

func (w *world) abandon() {
	var mark meta.LSN
	if w.newest.Lineage == w.timeline.Lineage {
		mark = w.newest.Mark
	}
	w.begin(w.timeline.Branch(w.timeline.Lineage+1, mark, w.newest.Next))
}

// decide plans a restore, to a snapshot unless that is nil.
func (w *world) decide(t *testing.T, to *world) (*basis, *Shard) {
	generation := w.timeline.Lineage.Generation()
	b := &basis{Source: Source{Journal: &journal.Contents{Generation: generation}}, opts: Options{Goal: ToRestore, Lineage: meta.NewLineage(generation+1, 0)}}
	facts := append([]*fact{{Bases: &catalog.Bases{Generation: generation, ByShard: map[uint32]catalog.Base{0: w.base}}}, {Journaled: &simulated}}, w.objects...)
	for _, recorded := range []*world{w, to} {
		if w.timelines && recorded != nil && len(recorded.timeline.Forks) > 0 {
			facts = append(facts, &fact{Timeline: &recorded.timeline})
		}
	}
	if to != nil {
		b.Exact, b.Snapshot = true, &tiering.Snapshot{ID: meta.SnapshotID{Generation: to.timeline.Lineage.Generation()}, Missing: make([]tiering.MissingShard, 1)}
		facts = append(facts, &fact{Captured: &catalog.StreamShards{Stream: simulated, Shards: []catalog.ShardRow{{Base: to.newest}}}}, &fact{Unreached: to.unreached})
	}
	for _, f := range facts {
		f.Of = simulated.Shard(0)
	}
	streams, err := b.decide(facts)
	if err != nil || len(streams) != 1 || streams[0].Fate != restored {
		t.Fatalf("%s: the streams are %+v (error %v), want one that is restored", w.steps, streams, err)
	}
	sh := streams[0].Shards[0]
	sh.Lineage, sh.Mark, sh.NextOffset = sh.Chosen.Lineage, sh.Chosen.Mark, meta.Offset(sh.Chosen.Mark)
	b.branch(sh)
	return b, sh
}

func common(a, b []int) (n meta.Offset) {
	for int(n) < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

func (w *world) restore(t *testing.T, to *world) {
	b, sh := w.decide(t, to)
	got, want := w.at(sh.Chosen), w.at(markOf(w.newest))
	if to == nil {
		w.checkBeyond(t, b, sh)
	} else if captured := w.at(markOf(to.newest)); !to.unreached || common(want, captured) < to.newest.Next || !w.timelines && !w.packs && sh.diverged {
		if want = captured; to.unreached && !sh.diverged {
			t.Fatalf("%s: the shard's other history is not reported", w.steps)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("%s: the restore has the records %v, want %v", w.steps, got, want)
	}
	for l, records := range w.records {
		f, _ := sh.Timeline.Find(l)
		if same := common(got, records); f.Next > same || w.timelines && f.Next < same && (!f.Discarded || l == w.timeline.Lineage) {
			t.Fatalf("%s: the timeline %+v shares %d records with lineage %x, want %d", w.steps, sh.Timeline, f.Next, l, same)
		}
	}
	w.newest = catalog.Base{Lineage: sh.Lineage, Mark: sh.Mark, Next: sh.NextOffset}
	w.base, w.replaced = w.newest, w.timeline.Lineage
	w.begin(recordable(sh.Timeline))
}

// checkBeyond checks that every archived record is restored or reported, if the bucket can prove that.
func (w *world) checkBeyond(t *testing.T, b *basis, sh *Shard) {
	for _, id := range b.leftBehind(sh) {
		sh.addBeyond(id, tiering.OffsetRange{Next: meta.Offset(id.Mark)})
	}
	lacking := slices.Concat(slices.Collect(maps.Values(w.records))...)
	without := func(some []int) {
		lacking = slices.DeleteFunc(lacking, func(r int) bool { return slices.Contains(some, r) })
	}
	if without(w.at(sh.Chosen)); len(lacking) == 0 && len(sh.Beyond) > 0 {
		t.Fatalf("%s: %+v is reported, want nothing", w.steps, sh.Beyond)
	}
	for _, r := range sh.Beyond {
		without(w.at(r.Mark)[r.First:])
	}
	if len(lacking) > 0 && (w.timelines || w.packs) {
		t.Fatalf("%s: the records %v are neither restored nor in %+v", w.steps, lacking, sh.Beyond)
	}
}

func (w world) explore(t *testing.T, depth int) {
	step := func(name string, do func(*world)) {
		next := w
		next.steps, next.records, next.objects = w.steps+" "+name, maps.Clone(w.records), slices.Clip(w.objects)
		if do(&next); depth > 1 {
			next.explore(t, depth-1)
		}
	}
	step("restore", func(w *world) { w.restore(t, nil) })
	for i := range w.snapshots {
		step(fmt.Sprint("restore-to-", i), func(w *world) { w.restore(t, &w.snapshots[i]) })
	}
	if depth == 1 {
		return
	}
	step("archive", func(w *world) { w.newest = w.archive(w.timeline.Lineage) })
	step("abandon", (*world).abandon)
	for name, unreached := range map[string]bool{"snapshot": false, "unreached-snapshot": true} {
		step(name, func(w *world) {
			w.unreached = unreached
			w.snapshots = append(slices.Clip(w.snapshots), *w)
		})
	}
	if w.base != w.newest {
		step("checkpoint", func(w *world) { w.base = w.newest })
	}
	if w.replaced != 0 {
		step("late-archive", func(w *world) { w.archive(w.replaced) })
	}
}

func TestTheDecisionOverAllShortHistories(t *testing.T) {
	for name, w := range map[string]world{"timelines": {timelines: true}, "timelines and packs": {timelines: true, packs: true}, "packs": {packs: true}, "bases": {}} {
		t.Run(name, func(t *testing.T) {
			w.records, w.timeline.Lineage = map[meta.Lineage][]int{}, meta.NewLineage(1, 0)
			w.explore(t, 6)
			w.steps = "archive"
			w.newest = w.archive(w.timeline.Lineage)
			w.explore(t, 6)
		})
	}
}

// encoding/gob silently drops unexported fields, and turns a pointer to a zero number into nil.
func TestSpooledTypesSurviveTheirEncoding(t *testing.T) {
	seen := map[reflect.Type]bool{}
	var check func(reflect.Type)
	check = func(of reflect.Type) {
		if seen[of] {
			return
		}
		switch seen[of] = true; of.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			if check(of.Elem()); of.Kind() == reflect.Pointer && of.Elem().Kind() != reflect.Struct {
				t.Errorf("a %s may come back as nil", of)
			}
		case reflect.Struct:
			for f := range of.Fields() {
				if f.IsExported() {
					check(f.Type)
				} else if of != reflect.TypeFor[Stream]() && of != reflect.TypeFor[Shard]() {
					t.Errorf("field %s of %s is dropped", f.Name, of)
				}
			}
		}
	}
	for _, v := range []any{fact{}, Stream{}, item{}, object{}, wanted{}} {
		check(reflect.TypeOf(v))
	}
}
