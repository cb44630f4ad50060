package broker_test

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The broker crashes before each write to its disk, the catalog or the bucket. It then either starts
// again, or loses its disk and is restored from the bucket.
//
// Rows: S1, S2
func TestS2_ACrashAtEachStepOfAPack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(t)
		options := brokertest.Slicing(nodetest.Options{
			Flags: []string{"--shared-below=4KiB"},
			Tune:  nodetest.SmallLog(2<<20, 256<<10),
		})
		n := r.start(options)
		ids := brokertest.ManyStreams(n, 2, catalog.StreamConfig{})
		values := []string{"slice", strings.Repeat("segment", 1000), "last slice"}
		for _, id := range ids {
			n.Append(id, "first")
		}
		values = append([]string{"first"}, values...)
		var acknowledged atomic.Int64 // how many values every stream has in the bucket
		r.note = func() any { return acknowledged.Load() }
		r.record(true)
		for i := 1; i < len(values); i++ {
			var producers sync.WaitGroup
			for _, id := range ids {
				producers.Go(func() { n.Archive(id, values[i]) })
			}
			producers.Wait()
			acknowledged.Store(int64(i + 1))
		}
		pictures := r.pictures()
		n.Kill()
		for i, p := range pictures {
			if testing.Short() && i%4 != 0 {
				continue
			}
			check := func(when string, n *nodetest.Node, id meta.ShardID) []string {
				got := n.Read(id, 0)
				if least := int(p.note.(int64)); len(got) < least || len(got) > len(values) || !slices.Equal(got, values[:len(got)]) {
					t.Fatalf("%s after a crash before %q: %s has %d records, want the first %d or more", when, p.before, id, len(got), least)
				}
				return got
			}
			inBucket := map[meta.ShardID]int{}
			lost := restored(t, nodetest.CloneBucket(t, p.bucket), options)
			for _, id := range ids {
				if _, err := lost.Catalog.Stream(t.Context(), id.Stream); err == nil || p.note.(int64) > 0 {
					inBucket[id] = len(check("restored", lost, id))
				}
			}
			lost.Kill()

			again := p.start(t, options)
			for _, id := range ids {
				got := check("restarted", again, id)
				if len(got) < inBucket[id] {
					t.Fatalf("after a crash before %q: the bucket has %d records of %s, but only %d were committed", p.before, inBucket[id], id, len(got))
				}
				again.Archive(id, "after")
				want(t, again.Read(id, 0), append(got, "after")...)
			}
			brokertest.WantArchived(t, again, ids...)
			again.Kill()
		}
	})
}
