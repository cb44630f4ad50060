package server_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestClusterWorksAtTheDocumentedLatency(t *testing.T) {
	const roundTrip = 80 * time.Millisecond
	// At worst a call goes to a member, from there to the leader, and from there to a majority.
	distant := func(ctx context.Context, kind error, send func() error) error {
		job.Sleep(ctx, 3*roundTrip/2)
		err := send()
		if job.Sleep(ctx, 3*roundTrip/2); ctx.Err() != nil {
			return meta.Errorf(kind, "catalog: %w", ctx.Err())
		}
		return err
	}
	tune := func(_ *nodetest.Node, o *node.Options) { o.KV = aroundKV{o.KV.(node.CatalogStore), distant} }
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		c.Delay(roundTrip/2, time.Millisecond)
		id := c.Create("logs/app", 1)[0]
		c.Append(id, "first")
		state := func() (meta.Epoch, uint64) {
			row, err := c.Any().Catalog.Shard(c.Context(), id)
			c.Must(err)
			counted, err := c.Any().Catalog.BucketClaim().State(c.Context())
			c.Must(err)
			return row.Epoch, counted.Registrations
		}
		before, _ := state()
		time.Sleep(2 * time.Minute)
		c.Archive(id, "later")
		if epoch, registrations := state(); epoch != before || registrations != 3 {
			t.Errorf("epoch %d after %d registrations, want epoch %d and 3: nothing has failed", epoch, registrations, before)
		}
		stopped := c.Leader(id)
		c.Must(stopped.Stop())
		if c.Leader(id) == stopped {
			t.Error("the broker stopped without handing its shard over")
		}
		c.Append(id, "after a stop")
		stopped.Start()
		killed := c.Leader(id)
		killed.Kill()
		c.Eventually("another broker leads", func() bool { return c.Leader(id) != killed })
		c.Append(id, "after a kill")
		if got, want := c.Read(id, 0), []string{"first", "later", "after a stop", "after a kill"}; !slices.Equal(got, want) {
			t.Errorf("records = %q, want %q", got, want)
		}
	})
}
