package catalog

import (
	"context"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
)

// emptyKV has no keys to list.
type emptyKV struct{ KV }

func (emptyKV) Range(context.Context, RangeRequest) (Page, error) { return Page{}, nil }

func TestAViewReportsTheEndOfARowThatItNeverReported(t *testing.T) {
	var ids []meta.ShardID
	var changes Changes
	for _, name := range []string{"held", "other"} {
		id := meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: name}, Incarnation: 1}
		ids = append(ids, id)
		changes.Events = append(changes.Events, Event{Deleted: true, KV: KeyValue{Key: byBrokerKey("b", id)}})
	}
	view := (&Catalog{kv: emptyKV{}}).View("b", ViewOptions{Holds: func(n meta.StreamName) bool { return n.Name == "held" }})
	if u, err := view.applyRows(t.Context(), changes); err != nil || !slices.Equal(u.Removed, ids[:1]) {
		t.Errorf("removed %v with the error %v, want %v", u.Removed, err, ids[:1])
	}
}
