package catalog_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestInternalStreamsAreNotListed(t *testing.T) {
	ctx, c := t.Context(), reopen(t, releasedStore(t), catalog.Options{})
	create := func(n meta.StreamName) error {
		_, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: n})
		return err
	}
	want := []string{"varve/a", "varvez/a", "varw/a", "varw/b"}
	for _, text := range want {
		n, _ := meta.ParseStreamName(text)
		_, _ = c.Namespaces().Create(ctx, n.Namespace, catalog.NamespaceConfig{}, "") // It may exist.
		if err := errors.Join(create(n), create(meta.InternalStreamOf(n, strings.Repeat("x", 140)))); err != nil {
			t.Fatal(err)
		}
	}
	for limit := range 10 {
		var got []string
		var after meta.StreamName
		for more := true; more; {
			var rows []catalog.StreamRow
			var err error
			if rows, more, err = c.Streams().ListAll(ctx, "var", after, limit); err != nil {
				t.Fatal(err)
			}
			for _, row := range rows {
				got, after = append(got, row.Name.String()), row.Name
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("streams in pages of %d = %q, want %q", limit, got, want)
		}
	}
	if rows, _, err := c.Namespaces().List(ctx, "var", "", 0); err != nil || len(rows) != 3 {
		t.Errorf("namespaces = %v, %v, want the three of the users", rows, err)
	}
	prefix := meta.InternalPrefixOf(meta.StreamName{Namespace: "varw"})
	if rows, _, err := c.Streams().List(ctx, meta.InternalNamespace, prefix, "", 0); err != nil || len(rows) != 2 {
		t.Errorf("internal streams of namespace varw = %v, %v, want two", rows, err)
	}
}
