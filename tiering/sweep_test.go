package tiering

import (
	"context"
	"errors"
	"iter"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: N5, N13
// A deleted incarnation goes to the last object, from whatever point the sweep
// died at; never before its tombstone object is there; never one of its neighbours.
func TestN5_DeletedIncarnation(t *testing.T) {
	for stop := range 10 {
		w := newWorld(t)
		for range 3 {
			w.append(9)
			w.archive()
		}
		newer := &world{t: t, b: w.b, s: w.s, clock: w.clock, shard: shardNamed("app", 78), lin: w.lin, now: 1}
		inner := &world{t: t, b: w.b, s: w.s, clock: w.clock, shard: shardNamed("app/"+meta.Hex(w.shard.Incarnation), 77), lin: w.lin, now: 1}
		for _, o := range []*world{newer, inner} {
			o.elect()
			o.append(5)
			o.archive()
		}
		req := IncarnationRequest{Stream: w.shard.Stream, Incarnation: 77, Limit: 2}
		if _, err := w.s.SweepIncarnation(t.Context(), req); !errors.Is(err, meta.ErrConflict) || len(w.keys("streams/")) != 5 {
			t.Fatalf("without a tombstone: %v", err)
		}
		tomb := meta.Tombstone{Stream: w.shard.Stream, Through: 77}
		for range 2 { // twice is harmless
			if err := w.s.Tombstones().Put(t.Context(), tomb); err != nil {
				t.Fatal(err)
			}
		}
		w.b.Inject(fault.Fault{Op: fault.Delete, Skip: stop / 2, Times: 1, After: bucket.ErrUnavailable})
		for range stop {
			res, _ := w.s.SweepIncarnation(t.Context(), req)
			req.After = res.After
		}
		w.b.Clear()
		w.s = w.open()
		for req.After = ""; ; {
			res, err := w.s.SweepIncarnation(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			if req.After = res.After; res.After == "" {
				break
			}
		}
		for _, folder := range []string{"streams/", "manifests/"} {
			if keys := w.keys(folder + "logs/app/" + meta.Hex(meta.Incarnation(77))); len(keys) > 0 {
				t.Fatalf("left: %q", keys)
			}
		}
		newer.checkAll()
		inner.checkAll()
		var tombs []meta.Tombstone
		for tb, err := range w.s.Tombstones().All(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			tombs = append(tombs, tb)
		}
		if !slices.Equal(tombs, []meta.Tombstone{tomb}) {
			t.Fatal(tombs)
		}
	}
}

// Rows: N13
// A delete comes while an upload is on its way, and the name is created again. The
// upload ends; what it may have stored never becomes readable and is collected.
func TestN13_DeleteDuringUpload(t *testing.T) {
	w := newWorld(t)
	w.append(9)
	hold := w.b.Hold(fault.Fault{Op: fault.Put, Key: "streams/", Late: true})
	done := make(chan error)
	sealed := w.sealed()
	go func() {
		_, err := w.s.UploadSegment(t.Context(), sealed)
		done <- err
	}()
	<-hold.Arrived()
	if err := w.s.Tombstones().Put(t.Context(), meta.Tombstone{Stream: w.shard.Stream, Through: 77}); err != nil {
		t.Fatal(err)
	}
	req := IncarnationRequest{Stream: w.shard.Stream, Incarnation: 77}
	if _, err := w.s.SweepIncarnation(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, meta.ErrDeleted) {
		t.Fatalf("%v", err)
	}
	again := &world{t: t, b: w.b, s: w.s, clock: w.clock, shard: shardNamed("app", 78), lin: w.lin, now: 1}
	again.elect()
	again.append(4)
	hold.Release() // only now does the old one's request land
	again.archive()
	again.checkAll()
	again.elect()
	again.sweep()
	if err := w.b.Close(); err != nil { // waits until it has landed; the objects stay
		t.Fatal(err)
	}
	if res, err := w.s.SweepIncarnation(t.Context(), req); err != nil || res.Deleted != 1 {
		t.Fatalf("%+v %v", res, err)
	}
	again.checkAll()
}

// Others archive, and sweep what they superseded, between the listing that finds the
// newest manifest and its download: the one after it is what counts.
func TestNewestWhileOthersSweep(t *testing.T) {
	w := newWorld(t)
	w.append(5)
	w.archive()
	hold := w.b.Hold(fault.Fault{Op: fault.Load, Key: w.manifest.Key(), Times: 1})
	found := make(chan *Manifest)
	go func() {
		m, err := w.s.Newest(t.Context(), w.shard, w.lin, ManifestID{})
		if err != nil {
			t.Error(err)
		}
		found <- m
	}()
	<-hold.Arrived()
	for range 3 {
		w.append(5)
		w.archive()
		w.sweep()
	}
	hold.Release()
	if m := <-found; m == nil || m.ID() != w.manifest.ID() {
		t.Fatalf("%+v", m)
	}
	// One that a row names as its base and that is nowhere is an error all the same.
	base := ManifestID{w.lin - 1, 7}
	if m, err := w.s.Newest(t.Context(), w.shard, w.lin+1, base); m != nil || !errors.Is(err, bucket.ErrNotExist) {
		t.Fatalf("%+v %v", m, err)
	}
}

// foreign lists a key that no bucket.Bucket could have put.
type foreign struct {
	bucket.Bucket
	key string
}

func (f *foreign) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range f.Bucket.List(ctx, prefix, after) {
			if !yield(info, err) {
				return
			}
		}
		if within(f.key, prefix) && f.key > after {
			yield(bucket.Info{Key: f.key, Size: 1}, nil)
		}
	}
}

// Rows: N5
// A stranger's object below a deleted incarnation is reported and doesn't keep the
// purge from ending.
func TestN5_ForeignKeyInADeletedIncarnation(t *testing.T) {
	w := newWorld(t, func(o *Options) {
		o.Bucket = &foreign{o.Bucket, "streams/logs/app/" + meta.Hex(meta.Incarnation(77)) + "/my notes.txt"}
	})
	w.append(5)
	w.archive()
	if err := w.s.Tombstones().Put(t.Context(), meta.Tombstone{Stream: w.shard.Stream, Through: 77}); err != nil {
		t.Fatal(err)
	}
	res, err := w.s.SweepIncarnation(t.Context(), IncarnationRequest{Stream: w.shard.Stream, Incarnation: 77})
	if err != nil || res.Deleted != 2 || res.Failed != 0 || res.Unknown != 1 || len(res.UnknownKeys) != 1 {
		t.Fatalf("%+v %v", res, err)
	}
}

// Whatever the ranges of a manifest's segments look like (one entry only, the same
// range twice, one inside another), a sweep finds each of them, and only those.
func TestNamedWhateverTheRanges(t *testing.T) {
	w := newWorld(t)
	m := &Manifest{Shard: w.shard, Lineage: w.lin, Mark: 60, ArchivedEnd: 51, NextOffset: 50, StartOffset: 9}
	key := func(i int, base meta.LSN) string {
		return SegmentKey{w.shard, w.lin, 1, base, uuid.UUID{15: byte(i)}}.String()
	}
	for i, span := range [][2]meta.LSN{{1, 9}, {1, 10}, {1, 20}, {1, 20}, {15, 20}, {20, 21}, {21, 50}, {30, 50}, {50, 51}} {
		m.Segments = append(m.Segments, meta.SegmentRef{
			Key: key(i, span[0]), Size: 9, IndexLen: 1, FirstLSN: span[0], NextLSN: span[1],
			FirstOffset: meta.Offset(span[0] - 1), NextOffset: meta.Offset(span[1] - 1),
		})
	}
	if err := m.validate(); err != nil {
		t.Fatal(err)
	}
	for i := range m.Segments {
		r := &m.Segments[i]
		got, err := w.s.names(t.Context(), m, r.Key, r.FirstLSN)
		if want := r.NextOffset > m.StartOffset; err != nil || got != want {
			t.Errorf("segment %d of [%d, %d): named %v (%v)", i, r.FirstLSN, r.NextLSN, got, err)
		}
	}
	for base := meta.LSN(1); base < 60; base++ {
		if got, err := w.s.names(t.Context(), m, key(99, base), base); got || err != nil {
			t.Errorf("one from LSN %d on that it does not list is named (%v)", base, err)
		}
	}
}
