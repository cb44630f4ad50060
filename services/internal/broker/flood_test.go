package broker_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

// However many fences and trims come in while the log is full, they leave room for
// the mark that makes some: archiving goes on at once when the bucket is back.
//
// Rows: W4
func TestW4_FencesOnAFullLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Tune: nodetest.SmallLog(6*256<<10, 256<<10)})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		began := time.Now()
		n.Faults.Outage(bucket.ErrUnavailable)
		stored := fill(n, id)
		token := strings.Repeat("x", entry.MaxToken)
		for i := 0; ; i++ {
			// A checkpoint copies the log together, which makes room as well: they go on
			// until one is not enough.
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			_, err := n.Broker.Fence(ctx, id, token, false)
			cancel()
			if err != nil {
				break
			}
			if i == 10_000 {
				t.Fatal("fences never fill the log")
			}
		}
		n.Faults.Outage(nil)
		// The delay before the next upload grows with the outage, whose length varies between runs.
		time.Sleep(max(10*time.Second, time.Since(began)*3/2)) // less than a checkpoint takes to come by itself
		synctest.Wait()
		if m := c.Keys("manifests/"); len(m) == 0 {
			t.Fatal("nothing is archived: the fences took the room of the mark")
		}
		if _, err := n.Broker.Fence(c.Context(), id, "", false); err != nil {
			t.Fatal(err)
		}
		eventuallyAppends(n, id, "after")
		want(t, n.Read(id, 0), append(stored, "after")...)
	})
}
