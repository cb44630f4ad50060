package catalog

import (
	"context"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
)

// emptyKV has no keys to list.
type emptyKV struct{ kvstore.KV }

func (emptyKV) Range(context.Context, kvstore.RangeRequest) (kvstore.Page, error) {
	return kvstore.Page{}, nil
}

func TestAViewReportsTheEndOfARowThatItNeverReported(t *testing.T) {
	var ids []meta.ShardID
	var changes kvstore.Changes
	for _, name := range []string{"held", "other"} {
		id := meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: name}, Incarnation: 1}
		ids = append(ids, id)
		changes.Events = append(changes.Events, kvstore.Event{Deleted: true, KV: kvstore.KeyValue{Key: byBrokerKey("b", id)}})
	}
	view := (&Catalog{kv: paged.New(emptyKV{}, nil)}).View("b", ViewOptions{Holds: func(n meta.StreamName) bool { return n.Name == "held" }})
	if u, err := view.applyRows(t.Context(), changes); err != nil || !slices.Equal(u.Removed, ids[:1]) {
		t.Errorf("removed %v with the error %v, want %v", u.Removed, err, ids[:1])
	}
}
