package server_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// listedRows counts the rows of shards that listings return.
type listedRows struct {
	node.CatalogStore
	count *atomic.Int64
}

func (l listedRows) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	page, err := l.CatalogStore.Range(ctx, r)
	if r.Prefix == "shards/" || strings.HasPrefix(r.Prefix, "by-broker/") {
		l.count.Add(int64(len(page.Items)))
	}
	return page, err
}

func TestStatusKeepsExactCountsWithoutReadingEveryRow(t *testing.T) {
	var listed atomic.Int64
	tune := func(_ *nodetest.Node, o *node.Options) { o.KV = listedRows{o.KV.(node.CatalogStore), &listed} }
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		var ids []meta.ShardID
		for i := range 4 {
			ids = append(ids, c.Create(fmt.Sprint("logs/s", i), 256)...)
		}
		deleted := c.Create("logs/deleted", 5)
		c.Fill(append(deleted, ids...), 1)
		c.Advance(5 * time.Second)
		c.Health()

		c.Delete(deleted[0])
		c.Fill(c.Create("logs/new", 2), 1)
		c.Lead(c.Leader(ids[0]).Others()[0], ids[0])
		c.Settle()
		listed.Store(0)
		healthy := c.Health().GetHealthyShards()
		placements, err := c.Any().Broker.Census().Placements(t.Context())
		c.Must(err)
		if healthy != 1026 || listed.Load() > 100 {
			t.Errorf("%d shards are healthy after listing %d rows, want 1026 after a few", healthy, listed.Load())
		}
		for _, p := range placements {
			leads, _, err := catalogtest.Load(t.Context(), c.Any().Catalog, p.Row.Leader.Broker)
			if err != nil || p.Shards != leads {
				t.Errorf("the census has %d shards led by %s, want %d (%v)", p.Shards, p.Row.Leader.Broker, leads, err)
			}
		}

		c.Any().Others()[0].Kill()
		if h := c.Health(); h.GetUnderReplicatedShards()+h.GetOfflineShards() != 1026 {
			t.Errorf("%d shards are healthy without a broker, want none", h.GetHealthyShards())
		}
	})
}
