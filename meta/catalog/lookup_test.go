package catalog_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

func TestNotesAreAddedFoundAndListedAcrossPages(t *testing.T) {
	ctx, c := t.Context(), setUp(t, memkv.New(memkv.Options{}), catalog.Options{})
	all := make([]catalog.Purge, kvstore.MaxPage+10)
	for i := range all {
		all[i] = catalog.Purge{Stream: name(fmt.Sprintf("s%c%d", "-/a"[i%3], i)), Incarnation: 5}
	}
	whole := catalog.Purge{Stream: all[0].Stream, Incarnation: 5, Whole: true}
	if err := errors.Join(c.PackPurges().Note(ctx, whole), c.PackPurges().Add(ctx, all)); err != nil {
		t.Fatal(err)
	}
	all[0] = whole
	for _, step := range []int{1, 7, 4000} {
		var asked []catalog.Purge
		want := map[catalog.Purge]bool{}
		for i := 0; i < len(all); i += step {
			asked, want[all[i]] = append(asked, all[i], all[i], catalog.Purge{Stream: all[i].Stream, Incarnation: 4}), true
		}
		notes, err := c.PackPurges().Find(ctx, asked)
		if err != nil || len(notes) != len(want) {
			t.Fatalf("step %d: found %d notes with error %v, want %d", step, len(notes), err, len(want))
		}
		for _, note := range notes {
			if !want[note.Purge] {
				t.Fatalf("step %d: found %+v, want only the notes that were asked for", step, note)
			}
		}
	}
	listed := 0
	for notes, err := range c.PackPurges().Pages(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		listed += len(notes)
	}
	if listed != len(all) {
		t.Errorf("listed %d notes, want %d", listed, len(all))
	}
}
