package feature_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/broker"
)

// Rows: Q3
func TestQueueWaitsBeforeItsShardHasNoSpaceForGroups(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, slices.Repeat([]string{"a"}, 300)...)
		id := w.shard(0)
		leader := w.Leader(id).Broker
		for i := range 245 {
			_, err := leader.Commit(w.ctx, id, broker.Commit{Group: fmt.Sprint("g", i), Metadata: strings.Repeat("m", entry.MaxMetadata)})
			w.ok(err)
		}
		repeat := func(n int) string { return strings.TrimSpace(strings.Repeat("a#1 ", n)) }
		jobs := w.expect(repeat(100))
		for _, n := range w.Nodes {
			d, err := n.SDK().Queue(jobsStream, "workers").Describe(w.ctx)
			w.ok(err)
			if s := d.GetShards()[0]; !s.GetAtLimit() || !s.GetLowOnSpace() {
				t.Errorf("broker %s: the shard is %v, want it at its limit for lack of space", n.ID, s)
			}
		}
		w.ok(w.Ack(w.ctx, jobs[:10]...))
		w.expect(repeat(10))
		for i := range 20 {
			_, err := leader.Commit(w.ctx, id, broker.Commit{Group: fmt.Sprint("g", i), Forget: true})
			w.ok(err)
		}
		w.expect(repeat(190))
	})
}
