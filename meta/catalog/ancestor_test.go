package catalog

import (
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func TestGoldenRowWithAncestors(t *testing.T) {
	row := StreamRow{Name: meta.StreamName{Namespace: "app", Name: "s"}, Incarnation: 5, Shards: 1}
	row.Config.Ancestors = row.Config.Ancestors.With(row, 1000)
	row.Incarnation = 6
	got, err := DecodeStream(golden.File(t, 6, "ancestors.json", EncodeStream(row)))
	if err != nil || !reflect.DeepEqual(got, row) {
		t.Fatalf("the row is %+v (error %v), want %+v", got, err, row)
	}
	want := []Ancestor{{Namespace: "app", Name: "s", Incarnation: 5, Until: 1000}}
	if list := got.Config.Ancestors; !slices.Equal(list, want) {
		t.Errorf("ancestors = %+v, want %+v", list, want)
	}
}

func TestAncestorsAreBounded(t *testing.T) {
	var ancestors Ancestors
	for n := range meta.Incarnation(maxAncestors + 1) {
		ancestors = ancestors.With(StreamRow{Incarnation: n + 1}, 0)
	}
	if len(ancestors) != maxAncestors || ancestors[0].Incarnation != 2 {
		t.Errorf("ancestors = %+v, want the newest %d", ancestors, maxAncestors)
	}
}
