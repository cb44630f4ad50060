package bench

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/sdk"
)

// purge: how many archived streams one broker deletes and purges a second, when every request
// to the store takes 30 ms more. The time runs from the first delete until the last purge is finished.
// Each stream has its own segment and manifest, as a large one does.
func BenchmarkPurge(b *testing.B) {
	const streams, clients, patience = 1000, 32, 10 * time.Minute
	for b.Loop() {
		o := newObjects(b)
		p := startServer(b, b.TempDir(), o.Env(), "--objects", o.url, "--snapshot-every", "0", "--shared-below", "0")
		c := p.client(b)
		each := func(f func(stream string) error) {
			var calls errgroup.Group
			calls.SetLimit(clients)
			for i := range streams {
				calls.Go(func() error { return f(fmt.Sprint("bench/purged-", i)) })
			}
			if err := calls.Wait(); err != nil {
				b.Fatal(err)
			}
		}
		each(func(stream string) error {
			producer := c.Producer(stream, sdk.ProducerOptions{Ack: sdk.AckArchive})
			if _, err := producer.Append(b.Context(), sdk.Record{Value: []byte("one")}); err != nil {
				return err
			}
			return producer.Close(b.Context())
		})
		o.front.Disturb(front.Trouble{Delay: 30 * time.Millisecond})
		began := time.Now()
		each(func(stream string) error {
			_, err := c.DeleteStream(b.Context(), stream, 0)
			return err
		})
		for p.metric(b, "varve_gc_purges_total") < streams {
			if time.Since(began) > patience {
				b.Fatalf("%d streams were not purged within %v", streams, patience)
			}
			time.Sleep(100 * time.Millisecond)
		}
		took := time.Since(began)
		if left := len(o.list(b, "streams/")) + len(o.list(b, "manifests/")); left > 0 {
			b.Fatalf("%d objects are left after the purges, want 0", left)
		}
		b.Logf("%d streams in %v, with %d requests", streams, took, len(o.front.Between(began, began.Add(took))))
		figure(b, streams/took.Seconds())
	}
}
