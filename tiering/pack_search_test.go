package tiering

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// Rows: S10, S14
func TestCompleteNewestFailsIfAPackMayHideAMark(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(w *packedShard, key pack.Key, before, after int64)
		want  error
	}{
		"refused": {func(w *packedShard, key pack.Key, _, _ int64) {
			w.b.Inject(fault.Fault{Op: fault.Get, Key: key.String(), Before: bucket.ErrDenied, Times: -1})
		}, bucket.ErrRefused},
		"empty": {func(w *packedShard, key pack.Key, _, _ int64) {
			w.overwrite(key.String(), func([]byte) []byte { return nil })
		}, meta.ErrCorrupt},
		"cut off before the slice": {func(w *packedShard, key pack.Key, before, _ int64) {
			w.overwrite(key.String(), func(b []byte) []byte { return b[:before] })
		}, meta.ErrCorrupt},
		"cut off in a later shard": {func(w *packedShard, key pack.Key, _, after int64) {
			w.overwrite(key.String(), func(b []byte) []byte { return b[:after] })
		}, nil},
		"damaged directory only": {func(w *packedShard, key pack.Key, _, _ int64) { w.flip(key, -pack.FooterSize-1) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPackedShard(t)
			w.share(1)
			w.neighbour("a")
			w.neighbour("z")
			ref := w.share(1)
			directory, err := w.s.PackIndex().LoadDirectory(t.Context(), ref)
			if err != nil || directory[1].Shard != w.shard {
				t.Fatalf("directory = %+v (error %v), want the shard between its neighbours", directory, err)
			}
			c.spoil(w, ref.Key, directory[0].At, directory[2].At)
			w.restart()
			for range 2 { // The second call finds the failure remembered.
				m, err := w.s.CompleteNewest(t.Context(), w.shard, w.lin, ManifestID{})
				if !errors.Is(err, c.want) || err == nil && m.NextOffset != 4 || err != nil && !strings.Contains(err.Error(), ref.Key.String()) {
					t.Fatalf("CompleteNewest = %+v (error %v), want the next offset 4 or the error %v with the pack's key", m, err, c.want)
				}
			}
			if !errors.Is(c.want, meta.ErrCorrupt) {
				return
			}
			w.remove(ref.Key.String())
			w.clock.advance(time.Minute) // Searches skip a damaged directory for so long.
			if m, err := w.s.CompleteNewest(t.Context(), w.shard, w.lin, ManifestID{}); err != nil || m.NextOffset != 2 {
				t.Errorf("without the pack: CompleteNewest = %+v (error %v), want the next offset 2", m, err)
			}
		})
	}
}

func TestLoadPackAsksForNoMoreThanAPackCanHave(t *testing.T) {
	w := newPackedShard(t)
	ref := w.share(1)
	ref.Size = 5 << 30
	w.b.Inject(fault.Fault{Op: fault.Get, Match: func(c fault.Call) bool { return c.Length > pack.MaxBytes }, Before: bucket.ErrDenied, Times: -1})
	if _, err := w.s.PackIndex().LoadPack(t.Context(), ref); !errors.Is(err, meta.ErrCorrupt) {
		t.Errorf("error = %v, want corruption from a request for at most %d bytes", err, pack.MaxBytes)
	}
}

func TestALostSliceIsNotReportedAsAManifestObject(t *testing.T) {
	w := newPackedShard(t)
	w.remove(w.share(1).Key.String())
	w.restart()
	_, err := w.s.LoadManifest(t.Context(), w.shard, w.manifest.ID())
	if !missing(err) || strings.Contains(err.Error(), w.manifest.Key()) || !strings.Contains(err.Error(), "pack") {
		t.Errorf("error = %v, want a missing object that may be a pack, and no manifest's key", err)
	}
}

func TestTheDirectoryOfAnUploadIsCachedUntilItIsIndexed(t *testing.T) {
	w := newPackedShard(t)
	ref := w.share(1)
	isCached := func() bool {
		w.b.ResetCounts()
		_, err := w.s.PackIndex().LoadDirectory(t.Context(), ref)
		w.check(err)
		return w.b.Count(fault.Get) == 0
	}
	search := func(wantCached bool) {
		t.Helper()
		entries, err := w.s.PackIndex().Slices(t.Context(), w.shard)
		if cached := isCached(); err != nil || len(entries) != 1 || cached != wantCached {
			t.Errorf("%d slices, error %v, directory cached: %t; want one slice and %t", len(entries), err, cached, wantCached)
		}
	}
	search(true)
	w.indexUploads()
	publish := func(wantCached bool) {
		t.Helper()
		ids, err := w.s.PackIndex().ListRoots(t.Context())
		w.check(err)
		root, err := w.s.PackIndex().LoadRoot(t.Context(), ids[len(ids)-1])
		w.check(err)
		_, err = w.s.PackIndex().LoadDirectory(t.Context(), ref)
		w.check(err)
		w.check(w.s.PackIndex().PublishRoot(t.Context(), root, func(context.Context) error { return nil }))
		if cached := isCached(); cached != wantCached {
			t.Errorf("directory cached after the publication: %t, want %t", cached, wantCached)
		}
	}
	publish(true) // The store's own view is still the old one.
	search(false)
	publish(false)
}
