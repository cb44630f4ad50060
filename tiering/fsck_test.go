package tiering

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
)

// Rows: T5, T7. Each kind of damage is named, and nothing else; a clean bucket has none.
func TestFsckNamesTheDamage(t *testing.T) {
	rot := func(b []byte) []byte { b = slices.Clone(b); b[len(b)/2] ^= 4; return b }
	for name, c := range map[string]struct {
		harm  func(w *world, o objects, m *Manifest)
		fault Fault // the first one
		loose int
	}{
		"clean":                    {func(*world, objects, *Manifest) {}, "", 0},
		"a segment is missing":     {func(_ *world, o objects, m *Manifest) { delete(o, m.Segments[1].Key) }, FaultMissing, 0},
		"a segment rots":           {func(_ *world, o objects, m *Manifest) { o[m.Segments[1].Key] = rot(o[m.Segments[1].Key]) }, FaultCorrupt, 0},
		"a segment ends early":     {func(_ *world, o objects, m *Manifest) { o[m.Segments[1].Key] = o[m.Segments[1].Key][:100] }, FaultCorrupt, 0},
		"segments changed places":  {func(_ *world, o objects, m *Manifest) { o[m.Segments[1].Key] = o[m.Segments[2].Key] }, FaultCorrupt, 0},
		"the manifest rots":        {func(_ *world, o objects, m *Manifest) { o[m.Key()] = rot(o[m.Key()]) }, FaultCorrupt, 0},
		"a list of segments rots":  {func(_ *world, o objects, m *Manifest) { o[m.Older[0].Key] = rot(o[m.Older[0].Key]) }, FaultCorrupt, 0},
		"a list is missing":        {func(_ *world, o objects, m *Manifest) { delete(o, m.Older[0].Key) }, FaultMissing, 0},
		"an upload without a mark": {func(w *world, o objects, _ *Manifest) { w.append(1); r := w.upload(); o[r.Key] = w.objects()[r.Key] }, "", 1},
		"a key of nobody's":        {func(_ *world, o objects, m *Manifest) { o[segmentPrefix(m.Shard)+"notes.txt"] = []byte("x") }, FaultUnknown, 0},
		"a folder of nobody's":     {func(_ *world, o objects, _ *Manifest) { o["streams/x"] = []byte("x") }, FaultUnknown, 0},
		"two claims":               {func(_ *world, o objects, _ *Manifest) { claim(t, o, 1, 9) }, FaultClaim, 0},
		"no claim":                 {func(_ *world, o objects, _ *Manifest) { delete(o, claimKey(1, cluster)) }, FaultClaim, 0},
		"a claim rots":             {func(_ *world, o objects, _ *Manifest) { o[claimKey(1, cluster)] = rot(o[claimKey(1, cluster)]) }, FaultClaim, 0},
		"a tombstone rots": {func(_ *world, o objects, _ *Manifest) {
			bury(t, o, "other", 3)
			o[tombstoneKey(shardNamed("other", 3).Stream, 3)][60] ^= 1
		}, FaultCorrupt, 0},
		"a deleted stream's things": {func(w *world, o objects, _ *Manifest) { bury(t, o, "app", w.shard.Incarnation) }, FaultDeleted, 0},
		"a gap": {func(_ *world, o objects, m *Manifest) {
			x := *m
			x.Segments = slices.Delete(slices.Clone(m.Segments), 1, 2)
			o[m.Key()] = spell(t, &x)
		}, FaultGap, 1},
		"an overlap": {func(_ *world, o objects, m *Manifest) {
			x := *m
			x.Segments = slices.Clone(m.Segments)
			x.Segments[1].FirstOffset--
			o[m.Key()] = spell(t, &x)
		}, FaultOverlap, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.width = 4
			for range 7 {
				w.append(5)
				w.archive()
			}
			w.sweep()
			o := w.objects()
			c.harm(w, o, w.manifest)
			r, err := Fsck(t.Context(), o, FsckOptions{})
			if err != nil {
				t.Fatal(err)
			}
			has := slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Fault == c.fault })
			if (len(r.Findings) > 0) != (c.fault != "") || has != (c.fault != "") || len(r.Loose) != c.loose {
				t.Errorf("%+v", r)
			}
			for _, key := range r.Garbage() {
				if c.fault != FaultDeleted || !strings.Contains(key, "/app/") {
					t.Errorf("%s is to be removed", key)
				}
			}
		})
	}
}

func spell(t *testing.T, m *Manifest) []byte {
	t.Helper()
	b, err := m.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func claim(t *testing.T, o objects, generation uint32, by byte) {
	t.Helper()
	c := Claim{Generation: generation, Cluster: meta.ClusterID{by}, Level: 1}
	b, err := encodeClaim(c)
	if err != nil {
		t.Fatal(err)
	}
	o[claimKey(generation, c.Cluster)] = b
}

func bury(t *testing.T, o objects, name string, inc meta.Incarnation) {
	t.Helper()
	s := meta.Tombstone{Stream: shardNamed(name, inc).Stream, Through: inc}
	b, err := encodeTombstone(s)
	if err != nil {
		t.Fatal(err)
	}
	o[tombstoneKey(s.Stream, inc)] = b
}

// Rows: T4, T5. What a snapshot keeps is neither loose nor garbage, and is checked like all else.
func TestFsckKnowsWhatSnapshotsKeep(t *testing.T) {
	w := newWorld(t)
	for range 3 {
		w.append(5)
		w.archive()
	}
	pins := []Pin{{w.shard, w.manifest.ID()}}
	kept := w.manifest.Segments[0].Key
	snap := &Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 1}, Cluster: cluster}
	if err := errors.Join(w.s.Snapshots().PutPart(t.Context(), snap, []byte("rows, sum!"), "a/a/"), w.s.Snapshots().Put(t.Context(), snap)); err != nil {
		t.Fatal(err)
	}
	w.trim(w.next)
	for range 3 {
		w.mark(nil)
		w.write()
	}
	w.sweep(pins...)
	check := func(o objects) *FsckReport {
		t.Helper()
		r, err := Fsck(t.Context(), o, FsckOptions{Pins: func(b []byte) ([]Pin, error) { return pins, nil }})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	if r := check(w.objects()); len(r.Findings)+len(r.Loose) > 0 || r.Snapshots != 1 || r.Segments != 3 {
		t.Errorf("%+v", r)
	}
	for _, key := range []string{kept, partKey(snap.ID, 0), pins[0].key()} {
		o := w.objects()
		delete(o, key)
		if r := check(o); len(r.Findings) != 1 || r.Findings[0].Key != key || r.Findings[0].Fault != FaultMissing {
			t.Errorf("%s is missing: %+v", key, r.Findings)
		}
	}
	o := w.objects()
	bury(t, o, "app", w.shard.Incarnation)
	r := check(o)
	for _, f := range r.Findings {
		if f.Fault != FaultDeleted || f.Key == kept || f.Key == pins[0].key() {
			t.Errorf("deleted: %+v", f)
		}
	}
	if len(r.Findings) != 2 {
		t.Errorf("%+v", r.Findings)
	}
	// Whatever may still be kept is no garbage.
	for name, harm := range map[string]func(){
		"a part rots":               func() { o[partKey(snap.ID, 0)] = []byte("rowz") },
		"a part is missing":         func() { delete(o, partKey(snap.ID, 0)) },
		"the descriptor rots":       func() { o[descriptorKey(snap.ID)] = []byte("{}") },
		"a snapshot is being taken": func() { o[partKey(meta.SnapshotID{Generation: 1, Number: 2}, 0)] = []byte("rows") },
	} {
		o = w.objects()
		bury(t, o, "app", w.shard.Incarnation)
		harm()
		if garbage := check(o).Garbage(); len(garbage) > 0 {
			t.Errorf("%s, and %q is to be removed", name, garbage)
		}
	}
}

func (p Pin) key() string { return ManifestKey(p.Shard, p.ID) }
