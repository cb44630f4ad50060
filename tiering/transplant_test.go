package tiering

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta"
)

// Rows: T4, B180. A copy that was interrupted before its manifest, with lists of segments
// written already, is made again.
func TestTransplantAgain(t *testing.T) {
	w := newWorld(t)
	w.width = 32 // Only the copy needs the full width, whose manifests are slow to encode a thousand times.
	for range width + 2 {
		w.append(1)
		w.archive()
	}
	to := Transplant{To: shardNamed("copy", 99), Lineage: meta.NewLineage(2, 0)}
	first, err := w.s.Transplant(t.Context(), w.manifest, to)
	if err != nil || len(first.Manifest.Older) != 1 {
		t.Fatalf("%+v, %v", first, err)
	}
	again, err := w.open().Transplant(t.Context(), w.manifest, to)
	if err != nil || !cmp.Equal(first.Manifest, again.Manifest) {
		t.Errorf("%v\n%s", err, cmp.Diff(first.Manifest, again.Manifest))
	}
}
