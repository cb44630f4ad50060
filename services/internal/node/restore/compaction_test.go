package restore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: S8, S12. The broker is lost with its disk and its catalog before each write or delete of a
// round that joins slices, drops trimmed records and removes a deleted stream.
func TestRestoreAfterACrashAtEachStepOfTheCompactor(t *testing.T) {
	steps := int64(0)
	for crashed := true; crashed && !t.Failed(); {
		steps++
		crashed = false
		synctest.Test(t, func(t *testing.T) {
			old := start(t, nodetest.Options{})
			ids := []meta.ShardID{old.Create("logs/plain"), old.Create("logs/trimmed"), old.Create("logs/deleted")}
			values := numbered("value", 4)
			for i, value := range values {
				if archiveTogether(t, old, ids, func(meta.ShardID) string { return value }); i == 1 {
					compact(t, old)
				}
			}
			trim(t, old, ids[1], 3)
			old.Delete(ids[2])
			time.Sleep(time.Minute)

			ctx, crash := context.WithCancel(t.Context())
			defer crash()
			var writes atomic.Int64
			old.Faults.Inject(fault.Fault{Times: -1, Before: bucket.ErrUnavailable, Match: func(c fault.Call) bool {
				if (c.Op == fault.Put || c.Op == fault.Delete) && writes.Add(1) == steps {
					crash()
				}
				return ctx.Err() != nil
			}})
			err := old.Broker.Compactor().Round(ctx)
			time.Sleep(time.Minute)
			if crashed = ctx.Err() != nil; !crashed && err != nil {
				t.Fatal(err)
			}
			old.Kill()

			n, _ := restored(t, fromBucketOf(t, old))
			for _, inherit := range []bool{false, true} {
				if inherit {
					if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
						t.Fatal(err)
					}
					compact(t, n)
				}
				wantRecords(t, n, ids[0], 0, values...)
				wantRecords(t, n, ids[1], 3, values[3:]...)
				wantNoStream(t, n, ids[2].Stream)
			}
			if t.Failed() {
				t.Logf("the crash came before write %d", steps)
			}
		})
	}
	if steps < 7 && !t.Failed() {
		t.Errorf("the round had %d writes and deletes, want a pack, a part, two roots and three stages of deletes", steps-1)
	}
}
