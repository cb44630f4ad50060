package kafka_test

import (
	"slices"
	"strings"
	"testing"
)

func TestAnyGroupIDHasItsOwnPositions(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		long := strings.Repeat("x", 300)
		for i, id := range []string{"$Default", "Order Service", "team/app", "..", "größe=1%", "id:plain", long + "a", long + "b"} {
			m := w.groupClient(id, "")
			m.wantPosition("t", 0, -1)
			m.commit("t", 0, int64(i))
			m.wantPosition("t", 0, int64(i))
			if listed := m.listGroups(); len(listed) != i+1 || len(id) < len(long) && !slices.Contains(listed, id) {
				t.Errorf("groups = %q, want %d with %q", listed, i+1, id)
			}
		}
		w.groupClient("id:Order=20Service", "").wantPosition("t", 0, 1)
	})
}
