package group

import (
	"errors"
	"fmt"
	"testing"

	"github.com/varve-io/varve/meta"
)

// Rows: G6
func TestDeletedStreamsDoNotBlockAJoin(t *testing.T) {
	// visit makes a member join a group and leave it.
	visit := func(c *Coordinator, name Name, s StreamState) error {
		if _, err := c.Join(t.Context(), Join{Group: name, Member: "m", Streams: []StreamState{s}}); err != nil {
			return err
		}
		return c.Leave(t.Context(), Caller{name, "m", []string{s.Name}})
	}
	for title, tc := range map[string]struct {
		groups int
		old    StreamState
		want   error // While the old stream exists.
	}{
		"the limit of shards":             {1, StreamState{"b", 1, maxShards}, meta.ErrInvalid},
		"the limit of groups":             {maxGroups, StreamState{"b", 1, 1}, meta.ErrInvalid},
		"an incarnation before a restore": {1, StreamState{"a", 2, 1}, meta.ErrDeleted},
	} {
		w, c, name := calmWorld()
		c.rewriteBytes = 1 << 30
		live := w.streams["a"]
		w.streams[tc.old.Name] = tc.old
		for i, n := 0, 0; n < tc.groups; i++ {
			old := name
			if tc.groups > 1 {
				old.Group = fmt.Sprint("old", i)
			}
			if old.Partition() == name.Partition() {
				if err := visit(c, old, tc.old); err != nil {
					t.Fatal(err)
				}
				n++
			}
		}
		if err := visit(c, name, live); !errors.Is(err, tc.want) {
			t.Errorf("%s: the join before the deletion returned %v, want %v", title, err, tc.want)
		}
		w.streams = map[string]StreamState{"a": live}
		if err := visit(c, name, live); err != nil {
			t.Errorf("%s: the join after the deletion returned %v", title, err)
		}
	}
}
